#include "clusterd/config/volume_names.h"

#include <fmt/core.h>
#include <gnutls/crypto.h>

#include <algorithm>
#include <array>
#include <regex>

#include "clusterd/base/assert.h"
#include "clusterd/model/vm/identity_mark.h"

namespace clusterd::config {
namespace {

constexpr std::size_t kStemLength = 40;  // bytes, so that the whole is a valid name
constexpr std::size_t kTagLength = 8;
constexpr std::size_t kNumberLength = 5;  // the other digits of a tag identify the cluster

// Returns a name-based UUID of version 8 (RFC 9562, appendix B.2), without a namespace.
Uuid hashed_uuid(const std::string& name) {
  std::array<std::uint8_t, 32> hash{};
  const int result = gnutls_hash_fast(GNUTLS_DIG_SHA256, name.data(), name.size(), hash.data());
  CLUSTERD_ASSERT(result == 0);
  Uuid uuid;
  std::copy_n(hash.begin(), uuid.bytes.size(), uuid.bytes.begin());
  uuid.bytes[6] = static_cast<std::uint8_t>((uuid.bytes[6] & 0x0f) | 0x80);
  uuid.bytes[8] = static_cast<std::uint8_t>((uuid.bytes[8] & 0x3f) | 0x80);
  return uuid;
}

Uuid tagged_uuid(const std::string& stem, const std::string& tag) {
  const std::string rest = hashed_uuid("clusterd-vm/" + stem + "/" + tag).str().substr(kTagLength);
  return with_identity_mark(Uuid::parse(tag + rest).value());
}

std::string tag_in_cluster(const std::string& cluster, const std::string& number) {
  const std::string check = hashed_uuid("clusterd-tag/" + cluster + "/" + number).str();
  return number + check.substr(0, kTagLength - kNumberLength);
}

}  // namespace

std::optional<DefaultVolumeName> DefaultVolumeName::parse(const std::string& volume) {
  static const std::regex kForm(R"((.{1,40})-(vd[a-p]|seed)-([0-9a-f]{8})(\.qcow2)?)");
  std::smatch parts;
  if (!std::regex_match(volume, parts, kForm)) return std::nullopt;
  return DefaultVolumeName{parts.str(1), parts.str(2), parts.str(3)};
}

std::string DefaultVolumeName::in(const StoragePool& pool) const {
  return fmt::format("{}-{}-{}{}", stem, role, tag, pool.directory.empty() ? "" : ".qcow2");
}

std::string stem_of(const std::string& vm) {
  return vm.substr(0, kStemLength);
}

std::string tag_of(const Uuid& uuid) {
  return uuid.str().substr(0, kTagLength);
}

Uuid new_identity(const std::string& cluster, const std::string& vm, const std::string& seed,
                  std::uint64_t serial) {
  const std::uint64_t first = std::stoull(tag_of(hashed_uuid(seed + "/" + vm)), nullptr, 16);
  const std::string digits = fmt::format("{:016x}", first + serial);
  const std::string number = digits.substr(digits.size() - kNumberLength);
  return tagged_uuid(stem_of(vm), tag_in_cluster(cluster, number));
}

Uuid identity_from_names(const std::string& cluster, const std::string& vm) {
  return hashed_uuid("clusterd/" + cluster + "/" + vm);
}

bool is_identity_by(const std::string& cluster, const std::string& vm, const Uuid& uuid) {
  const std::string tag = tag_of(uuid);
  return tag == tag_in_cluster(cluster, tag.substr(0, kNumberLength)) ||
         uuid == identity_from_names(cluster, vm);
}

Uuid identity_of(const DefaultVolumeName& volume, const std::string& cluster,
                 const std::string& vm) {
  const Uuid named = identity_from_names(cluster, stem_of(vm) == volume.stem ? vm : volume.stem);
  return tag_of(named) == volume.tag ? named : tagged_uuid(volume.stem, volume.tag);
}

}  // namespace clusterd::config
