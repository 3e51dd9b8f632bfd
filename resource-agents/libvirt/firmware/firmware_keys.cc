#include "resource-agents/libvirt/firmware/firmware_keys.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <zlib.h>

#include <array>
#include <filesystem>
#include <memory>
#include <mutex>
#include <type_traits>

#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"

namespace clusterd::libvirt::firmware {
namespace {

constexpr std::size_t kKeySize = 64;      // of AES-256-SIV, and of an HMAC with SHA-512
constexpr std::size_t kTagSize = 16;      // RFC 5297
constexpr std::size_t kMinKeyFile = 128;  // corosync-keygen(8)
constexpr std::size_t kLengthSize = 4;    // the uncompressed size precedes the zlib stream
// SIV is safe with a constant nonce. It then reveals only whether two contents are equal.
constexpr std::array<unsigned char, 16> kNonce{};

Error crypto_error(int code) {
  return {std::string("GnuTLS: ") + gnutls_strerror(code)};
}

Result<std::string> derive(std::string_view key, std::string_view purpose) {
  std::string derived(kKeySize, '\0');
  const int code = gnutls_hmac_fast(GNUTLS_MAC_SHA512, key.data(), key.size(), purpose.data(),
                                    purpose.size(), derived.data());
  if (code < 0) return crypto_error(code);
  return derived;
}

std::uint64_t big_endian(std::string_view bytes) {
  std::uint64_t number = 0;
  for (const char byte : bytes) number = number << 8U | static_cast<unsigned char>(byte);
  return number;
}

Result<FirmwareKeyId> id_of_key(std::string_view key) {
  const auto derived = derive(key, "clusterd key id");
  if (!derived) return derived.error();
  return FirmwareKeyId(big_endian(derived.value().substr(0, sizeof(std::uint64_t))));
}

std::string key_path(const std::string& directory, FirmwareKeyId id) {
  return fmt::format("{}/{:016x}", directory, id.value);
}

std::string owner_of(VmId vm, FirmwareKind kind) {
  return fmt::format("{} {}", vm.str(), static_cast<int>(kind));
}

// Runs gnutls_aead_cipher_encrypt or gnutls_aead_cipher_decrypt.
Result<std::string> run_cipher(decltype(&gnutls_aead_cipher_encrypt) cipher, std::string key,
                               std::string_view owner, std::string_view input) {
  const gnutls_datum_t datum{reinterpret_cast<unsigned char*>(key.data()),
                             static_cast<unsigned>(key.size())};
  gnutls_aead_cipher_hd_t raw = nullptr;
  int code = gnutls_aead_cipher_init(&raw, GNUTLS_CIPHER_AES_256_SIV, &datum);
  if (code < 0) return crypto_error(code);
  const std::unique_ptr<std::remove_pointer_t<gnutls_aead_cipher_hd_t>,
                        decltype(&gnutls_aead_cipher_deinit)>
      handle(raw, gnutls_aead_cipher_deinit);
  std::string output(input.size() + kTagSize, '\0');
  std::size_t size = output.size();
  code = cipher(raw, kNonce.data(), kNonce.size(), owner.data(), owner.size(), kTagSize,
                input.data(), input.size(), output.data(), &size);
  if (code < 0) return crypto_error(code);
  output.resize(size);
  return output;
}

}  // namespace

Result<KeyRing> KeyRing::load(const std::string& key_file, const std::string& directory) {
  static std::mutex writing;  // several adapters use the same directory
  const std::lock_guard lock(writing);
  KeyRing ring;
  ring.key_file_ = key_file;
  ring.directory_ = directory;
  if (const Status made = make_directories(directory, 0700); !made) return made.error();
  const auto names = list_directory(directory);
  if (!names) return names.error();
  for (const std::string& name : names.value()) {
    const auto stored = read_stable(directory + "/" + name);
    if (!stored) return stored.error();
    if (!stored.value() || stored.value()->bytes.size() != kKeySize) continue;
    const auto id = id_of_key(stored.value()->bytes);
    if (!id) return id.error();
    ring.keys_[id.value()] = stored.value()->bytes;
  }
  // During a replacement, another node may encrypt with the next key before this one has switched.
  for (const std::string& path : {key_file + ".next", key_file}) {
    const auto secret = read_stable(path);
    if (!secret) return secret.error();
    if (!secret.value() || secret.value()->bytes.size() < kMinKeyFile) continue;
    const auto key = derive(secret.value()->bytes, "clusterd firmware state");
    const auto id = key ? id_of_key(key.value()) : Result<FirmwareKeyId>(key.error());
    if (!id) return id.error();
    if (path == key_file) ring.current_ = id.value();
    if (!ring.keys_.emplace(id.value(), key.value()).second) continue;
    const Status saved = replace_file(key_path(directory, id.value()), key.value());
    if (!saved) return saved.error();
  }
  return ring;
}

std::set<FirmwareKeyId> KeyRing::ids() const {
  std::set<FirmwareKeyId> ids;
  for (const auto& [id, key] : keys_) ids.insert(id);
  return ids;
}

Status KeyRing::seal(VmId vm, FirmwareKind kind, std::string_view bytes, FirmwareFile& file) const {
  return seal(owner_of(vm, kind), bytes, file);
}

Status KeyRing::seal(std::string_view owner, std::string_view bytes, FirmwareFile& file) const {
  if (!current_) {
    return Error{"there is no key to encrypt it with. Run corosync-keygen, and copy " + key_file_ +
                 " to all nodes"};
  }
  std::string packed(kFirmwareFileLimit - kTagSize, '\0');
  for (std::size_t i = 0; i < kLengthSize; ++i) {
    packed[i] = static_cast<char>(bytes.size() >> (8 * (kLengthSize - 1 - i)));
  }
  uLongf size = packed.size() - kLengthSize;
  const int code = ::compress(reinterpret_cast<Bytef*>(packed.data() + kLengthSize), &size,
                              reinterpret_cast<const Bytef*>(bytes.data()), bytes.size());
  if (code == Z_BUF_ERROR) {
    return Error{
        fmt::format("it is larger than {} KiB after compression", kFirmwareFileLimit >> 10)};
  }
  if (code != Z_OK) return Error{std::string("zlib: ") + ::zError(code)};
  packed.resize(kLengthSize + size);
  auto sealed = run_cipher(gnutls_aead_cipher_encrypt, keys_.at(*current_), owner, packed);
  if (!sealed) return sealed.error();
  file.key = *current_;
  file.content = Ciphertext(std::move(sealed).value());
  return ok_status();
}

Result<std::string> KeyRing::open(VmId vm, FirmwareKind kind, const FirmwareFile& file) const {
  return open(owner_of(vm, kind), file);
}

Result<std::string> KeyRing::open(std::string_view owner, const FirmwareFile& file) const {
  const auto key = keys_.find(file.key);
  if (key == keys_.end()) {
    return Error{"the key is missing; copy " + key_path(directory_, file.key) +
                 " from another node"};
  }
  const auto packed = run_cipher(gnutls_aead_cipher_decrypt, key->second, owner, file.content);
  if (!packed) return packed.error();
  const std::string_view stream = packed.value();
  uLongf size = big_endian(stream.substr(0, kLengthSize));
  if (stream.size() < kLengthSize || size > kMaxStableFile) return Error{"the content is invalid"};
  std::string bytes(size, '\0');
  const int code = ::uncompress(reinterpret_cast<Bytef*>(bytes.data()), &size,
                                reinterpret_cast<const Bytef*>(stream.data() + kLengthSize),
                                stream.size() - kLengthSize);
  if (code != Z_OK) return Error{std::string("zlib: ") + ::zError(code)};
  bytes.resize(size);
  return bytes;
}

}  // namespace clusterd::libvirt::firmware
