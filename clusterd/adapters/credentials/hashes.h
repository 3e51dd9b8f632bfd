// Creates and verifies the hashes of tokens and passwords (Credential::hash).
#pragma once

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::credentials {

// Returns "clusterd_" and 256 random bits in hexadecimal. Fails without a source of randomness.
[[nodiscard]] Result<std::string> make_token();

// Returns the SHA-256 of `token` in hexadecimal. A token cannot be guessed, so it needs neither a
// salt nor a slow hash. Fails if GnuTLS does.
[[nodiscard]] Result<std::string> hash_token(const std::string& token);

// Returns a yescrypt hash with a random salt. Fails if libcrypt rejects the password.
[[nodiscard]] Result<std::string> hash_password(const std::string& password);

// Returns whether `hash`, in any format of crypt(5), is that of `password`.
[[nodiscard]] bool is_hash_of(const std::string& hash, const std::string& password);

}  // namespace clusterd::credentials
