#include "clusterd/site/delta/data_cipher.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"

namespace clusterd::site {
namespace {

constexpr std::size_t kDataKeySize = 32;
constexpr std::size_t kDataNonceSize = 12;
constexpr std::size_t kDataTagSize = kCipherOverhead - kDataNonceSize;

// Runs gnutls_aead_cipher_encrypt or gnutls_aead_cipher_decrypt, and returns its code.
int run_data_cipher(decltype(&gnutls_aead_cipher_encrypt) cipher, const DataKey& key,
                    const char* nonce, std::string_view input, char* output, std::size_t size) {
  std::vector<unsigned char> secret(key.bytes.begin(), key.bytes.end());
  const gnutls_datum_t datum{secret.data(), static_cast<unsigned>(secret.size())};
  gnutls_aead_cipher_hd_t opened = nullptr;
  const int code = gnutls_aead_cipher_init(&opened, GNUTLS_CIPHER_AES_256_GCM, &datum);
  if (code < 0) return code;
  const std::unique_ptr<std::remove_pointer_t<gnutls_aead_cipher_hd_t>,
                        decltype(&gnutls_aead_cipher_deinit)>
      handle(opened, gnutls_aead_cipher_deinit);
  return cipher(opened, nonce, kDataNonceSize, nullptr, 0, kDataTagSize, input.data(), input.size(),
                output, &size);
}

}  // namespace

Result<DataKey> random_data_key() {
  DataKey key{std::string(kDataKeySize, '\0')};
  const int code = gnutls_rnd(GNUTLS_RND_KEY, key.bytes.data(), key.bytes.size());
  if (code < 0) return Error{gnutls_strerror(code)}.in("cannot create a key");
  return key;
}

Result<std::string> encrypt_data(const DataKey& key, std::string_view plain) {
  std::string output(plain.size() + kCipherOverhead, '\0');
  int code = gnutls_rnd(GNUTLS_RND_NONCE, output.data(), kDataNonceSize);
  if (code >= 0) {
    code = run_data_cipher(gnutls_aead_cipher_encrypt, key, output.data(), plain,
                           &output[kDataNonceSize], output.size() - kDataNonceSize);
  }
  if (code < 0) return Error{gnutls_strerror(code)}.in("cannot encrypt the data");
  return {std::move(output)};
}

Result<std::string> decrypt_data(const DataKey& key, std::string_view encrypted) {
  if (encrypted.size() < kCipherOverhead) return Error{"the encrypted data is too short"};
  std::string plain(encrypted.size() - kCipherOverhead, '\0');
  const int code = run_data_cipher(gnutls_aead_cipher_decrypt, key, encrypted.data(),
                                   encrypted.substr(kDataNonceSize), plain.data(), plain.size());
  if (code < 0) return Error{gnutls_strerror(code)}.in("cannot decrypt the data");
  return {std::move(plain)};
}

}  // namespace clusterd::site
