#include "resource-agents/block/image/temporary_encryption.h"

#include <endian.h>
#include <fmt/core.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <functional>
#include <pugixml.hpp>
#include <span>
#include <string>
#include <vector>

#include "clusterd/base/result.h"

namespace clusterd::block {
namespace {

// The numbers are big-endian.
struct LuksKeySlot {
  std::uint32_t state = 0;
  std::uint32_t iterations = 0;
  std::array<unsigned char, 32> salt{};
  std::uint32_t sector = 0;  // of the key material
  std::uint32_t stripes = 0;
};
struct LuksHeader {
  std::array<char, 8> magic_and_version{'L', 'U', 'K', 'S', '\xba', '\xbe', 0, 1};
  std::array<char, 32> cipher{"aes"};
  std::array<char, 32> mode{"xts-plain64"};
  std::array<char, 32> hash{"sha512"};
  std::uint32_t payload_sector = 0;
  std::uint32_t key_size = 0;
  std::array<unsigned char, 20> key_digest{};
  std::array<unsigned char, 32> digest_salt{};
  std::uint32_t digest_iterations = 0;
  std::array<char, 40> uuid{};
  std::array<LuksKeySlot, 8> slots{};
};
static_assert(sizeof(LuksHeader) == 592);

using LuksKey = std::array<unsigned char, 64>;  // for AES-256-XTS; also the size of a SHA-512

constexpr std::size_t kLuksSector = 512;
constexpr std::uint32_t kLuksFirstSlot = 8;     // sector
constexpr std::uint32_t kLuksSlotLength = 504;  // sectors
constexpr std::uint32_t kLuksStripes = 4000;
constexpr std::uint32_t kLuksIterations = 1000;  // more would add nothing to a random passphrase
constexpr std::uint32_t kLuksSlotEnabled = 0x00ac71f3;
constexpr std::uint32_t kLuksSlotDisabled = 0x0000dead;

gnutls_datum_t luks_datum(std::span<unsigned char> bytes) {
  return {bytes.data(), static_cast<unsigned>(bytes.size())};
}

// This and the next three return the code of GnuTLS.
int fill_randomly(std::span<unsigned char> bytes) {
  return gnutls_rnd(GNUTLS_RND_KEY, bytes.data(), bytes.size());
}

// Chooses `salt`, and derives `result` from it and `secret`.
int derive_with_new_salt(std::span<unsigned char> secret, std::span<unsigned char> salt,
                         std::span<unsigned char> result) {
  if (const int code = fill_randomly(salt); code < 0) return code;
  const gnutls_datum_t key = luks_datum(secret);
  const gnutls_datum_t salted = luks_datum(salt);
  return gnutls_pbkdf2(GNUTLS_MAC_SHA512, &key, &salted, kLuksIterations, result.data(),
                       result.size());
}

// Computes the master key that the stripes of `material` stand for (AFmerge).
int merge_stripes(std::span<const unsigned char> material, LuksKey& key) {
  std::array<unsigned char, 4 + sizeof key> hashed{};  // begins with the block's number, 0
  for (key = {};; material = material.subspan(key.size())) {
    std::ranges::transform(key, material, key.begin(), std::bit_xor<unsigned char>());
    if (material.size() == key.size()) return 0;
    std::ranges::copy(key, hashed.end() - key.size());
    const int code = gnutls_hash_fast(GNUTLS_DIG_SHA512, hashed.data(), hashed.size(), key.data());
    if (code < 0) return code;
  }
}

int encrypt_sectors(std::span<unsigned char> sectors, LuksKey& key) {
  std::array<unsigned char, 16> tweak{};
  const gnutls_datum_t secret = luks_datum(key);
  const gnutls_datum_t first = luks_datum(tweak);
  gnutls_cipher_hd_t cipher = nullptr;
  int code = gnutls_cipher_init(&cipher, GNUTLS_CIPHER_AES_256_XTS, &secret, &first);
  if (code < 0) return code;
  for (std::size_t number = 0; code >= 0 && number < sectors.size() / kLuksSector; ++number) {
    const std::uint64_t little_endian = htole64(number);
    std::memcpy(tweak.data(), &little_endian, sizeof little_endian);
    gnutls_cipher_set_iv(cipher, tweak.data(), tweak.size());
    code = gnutls_cipher_encrypt(cipher, &sectors[number * kLuksSector], kLuksSector);
  }
  gnutls_cipher_deinit(cipher);
  return code;
}

// QEMU requires room for all slots before the payload, but reads only those that are enabled.
LuksHeader luks_layout() {
  LuksHeader header;
  std::uint32_t sector = kLuksFirstSlot;
  for (LuksKeySlot& slot : header.slots) {
    slot.state = htobe32(sector == kLuksFirstSlot ? kLuksSlotEnabled : kLuksSlotDisabled);
    slot.iterations = htobe32(kLuksIterations);
    slot.sector = htobe32(sector);
    slot.stripes = htobe32(kLuksStripes);
    sector += kLuksSlotLength;
  }
  header.payload_sector = htobe32(sector);
  header.key_size = htobe32(sizeof(LuksKey));
  header.digest_iterations = htobe32(kLuksIterations);
  return header;
}

}  // namespace

bool has_encrypted_disk(const std::string& xml) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  return !document.select_node("/domain/devices/disk//encryption").node().empty();
}

Result<std::string> temporary_passphrase(const std::string& xml) {
  std::string passphrase;
  if (!has_encrypted_disk(xml)) return passphrase;
  std::array<unsigned char, 32> bits{};
  const int code = fill_randomly(bits);
  if (code < 0) return Error{gnutls_strerror(code)}.in("cannot create a passphrase");
  for (const unsigned char byte : bits) passphrase += fmt::format("{:02x}", byte);
  return passphrase;
}

// Random stripes stand for a random master key, so the key need not be split.
Result<std::string> new_luks_header(const std::string& passphrase) {
  std::vector<unsigned char> bytes((kLuksFirstSlot + kLuksSlotLength) * kLuksSector);
  const auto material =
      std::span(bytes).subspan(kLuksFirstSlot * kLuksSector, kLuksStripes * sizeof(LuksKey));
  std::vector<unsigned char> secret(passphrase.begin(), passphrase.end());
  LuksHeader header = luks_layout();
  LuksKey master_key{};
  LuksKey slot_key{};
  int code = fill_randomly(material);
  if (code >= 0) code = merge_stripes(material, master_key);
  if (code >= 0) code = derive_with_new_salt(master_key, header.digest_salt, header.key_digest);
  if (code >= 0) code = derive_with_new_salt(secret, header.slots.front().salt, slot_key);
  if (code >= 0) code = encrypt_sectors(material, slot_key);
  if (code < 0) return Error{gnutls_strerror(code)}.in("cannot create a LUKS header");
  std::memcpy(bytes.data(), &header, sizeof header);
  return std::string(bytes.begin(), bytes.end());
}

}  // namespace clusterd::block
