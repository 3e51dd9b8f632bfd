// Encrypts what replication stores in files, with AES-256-GCM and a random nonce.
//
// AES-SIV, which protects the firmware state in the log, reads its input twice, and one of those
// passes cannot run in parallel. Nothing here needs equal results for equal data.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/base/result.h"

namespace clusterd::site {

inline constexpr std::size_t kCipherOverhead = 28;  // bytes of the nonce and the tag

struct DataKey {
  std::string bytes;

  CLUSTERD_FIELDS(s.bytes);
};

// Fails if the host has no source of random numbers.
[[nodiscard]] Result<DataKey> random_data_key();
// Fails in the same case, or if the key is invalid.
[[nodiscard]] Result<std::string> encrypt_data(const DataKey& key, std::string_view plain);
// Accepts any input. Fails unless it is a result of encrypt_data() with this key.
[[nodiscard]] Result<std::string> decrypt_data(const DataKey& key, std::string_view encrypted);

}  // namespace clusterd::site
