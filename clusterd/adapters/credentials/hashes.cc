#include "clusterd/adapters/credentials/hashes.h"

#include <crypt.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include <array>
#include <cerrno>
#include <memory>
#include <system_error>

namespace clusterd::credentials {
namespace {

using Bits256 = std::array<unsigned char, 32>;

Result<std::string> run_crypt(const std::string& password, const char* setting) {
  // libcrypt would ignore everything after it.
  if (password.find('\0') != std::string::npos) return Error{"the password has a null character"};
  const auto work = std::make_unique<crypt_data>();
  const char* made = ::crypt_rn(password.c_str(), setting, work.get(), sizeof(crypt_data));
  if (made == nullptr) return Error{std::generic_category().message(errno)};
  return std::string(made);
}

}  // namespace

Result<std::string> make_token() {
  Bits256 bits{};
  const int code = gnutls_rnd(GNUTLS_RND_KEY, bits.data(), bits.size());
  if (code < 0) return Error{gnutls_strerror(code)};
  return fmt::format("clusterd_{:02x}", fmt::join(bits, ""));
}

Result<std::string> hash_token(const std::string& token) {
  Bits256 sum{};
  const int code = gnutls_hash_fast(GNUTLS_DIG_SHA256, token.data(), token.size(), sum.data());
  if (code < 0) return Error{gnutls_strerror(code)};
  return fmt::format("{:02x}", fmt::join(sum, ""));
}

Result<std::string> hash_password(const std::string& password) {
  char setting[CRYPT_GENSALT_OUTPUT_SIZE];
  if (::crypt_gensalt_rn("$y$", 0, nullptr, 0, setting, sizeof setting) == nullptr) {
    return Error{std::generic_category().message(errno)};
  }
  return run_crypt(password, setting);
}

bool is_hash_of(const std::string& hash, const std::string& password) {
  const auto made = run_crypt(password, hash.c_str());
  return made.ok() && made.value().size() == hash.size() &&
         gnutls_memcmp(made.value().data(), hash.data(), hash.size()) == 0;
}

}  // namespace clusterd::credentials
