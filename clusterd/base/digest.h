// A Digest is a 64-bit hash (XXH3) that compares replicas and chains log entries.
//
// It detects divergence and corruption, but does not resist an attacker: Corosync authenticates the
// members of the group. The value is the same on every machine and in every version.
// Source: Y. Collet, xxHash, https://github.com/Cyan4973/xxHash (doc/xxhash_spec.md).
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <string_view>

#include "clusterd/base/strong_id.h"

struct XXH3_state_s;

namespace clusterd {

using Digest = StrongId<struct DigestTag>;

[[nodiscard]] Digest digest_of(std::string_view bytes);

// Computes the same digest as digest_of() from input that arrives in pieces.
class Hasher {
 public:
  Hasher();
  ~Hasher();
  Hasher(const Hasher&) = delete;
  Hasher& operator=(const Hasher&) = delete;

  void bytes(const void* data, std::size_t size) {
    if (size > buffer_.size() - used_) return flush(data, size);
    std::memcpy(buffer_.data() + used_, data, size);
    used_ += size;
  }
  [[nodiscard]] Digest digest();

 private:
  struct Free {
    void operator()(XXH3_state_s* state) const;
  };
  void flush(const void* data, std::size_t size);

  // Most fields are small and are only copied here. Short input needs no xxHash state at all.
  std::array<char, 1024> buffer_;
  std::size_t used_ = 0;
  std::unique_ptr<XXH3_state_s, Free> state_;
};

}  // namespace clusterd
