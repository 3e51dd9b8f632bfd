#include "clusterd/model/cluster/device_identity.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/uuid.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

// IPMI 2.0, section 20.8, reverses all bytes. SMBIOS 3.0, section 7.2.1, reverses those of each of
// the first three fields.
std::array<Uuid, 3> byte_orders_of(const Uuid& guid) {
  Uuid ipmi = guid;
  std::ranges::reverse(ipmi.bytes);
  Uuid smbios = guid;
  for (const auto& [first, last] : {std::pair(0, 4), std::pair(4, 6), std::pair(6, 8)}) {
    std::reverse(smbios.bytes.begin() + first, smbios.bytes.begin() + last);
  }
  return {guid, ipmi, smbios};
}

// Boards whose vendor has not set a UUID repeat one byte, or have the default of AMI's firmware.
bool is_placeholder_uuid(const Uuid& uuid) {
  const auto is_like_first = [&](std::uint8_t byte) { return byte == uuid.bytes.front(); };
  return std::ranges::all_of(uuid.bytes, is_like_first) ||
         uuid == Uuid::parse("03000200-0400-0500-0006-000700080009");
}

}  // namespace

std::string host_of_guid(const Uuid& guid, const HostUuids& hosts) {
  const auto spellings = byte_orders_of(guid);
  if (std::ranges::any_of(spellings, is_placeholder_uuid)) return "";
  std::vector<std::string> owners;
  for (const auto& [name, uuid] : hosts) {
    if (std::ranges::count(spellings, uuid) != 0) owners.push_back(name);
  }
  return owners.size() == 1 ? owners.front() : "";
}

Digest digest_of_hosts(const HostUuids& hosts) {
  Hasher hasher;
  for (const auto& [name, uuid] : hosts) {
    hasher.bytes(name.c_str(), name.size() + 1);
    hasher.bytes(uuid.bytes.data(), uuid.bytes.size());
  }
  return hasher.digest();
}

DeviceIdentity identify_bmc(const BmcDescription& bmc, const std::string& node,
                            const HostUuids& hosts) {
  const auto host_of = [&](const BmcDescription::System& system) {
    return system.guid ? host_of_guid(*system.guid, hosts) : "";
  };
  DeviceIdentity identity{.permission = bmc.permission};
  if (bmc.systems.size() != 1) {
    const bool is_found = std::ranges::count(bmc.systems, node, host_of) == 1;
    identity.owner = is_found ? DeviceOwner::own : DeviceOwner::ambiguous;
    if (is_found) identity.system = std::ranges::find(bmc.systems, node, host_of)->uri;
    return identity;
  }
  const std::string owner = host_of(bmc.systems.front());
  if (owner == node) {
    identity.owner = DeviceOwner::own;
  } else if (!owner.empty() && hosts.contains(node)) {
    // A node that has not reported its UUID yet may turn out to have the same one.
    identity.owner = DeviceOwner::other;
    identity.other_node = owner;
  }
  return identity;
}

std::optional<Notice> identity_problem(const DeviceIdentity& identity, const std::string& device,
                                       const std::string& node) {
  switch (identity.owner) {
    case DeviceOwner::other:
      return notice::device_of_other_host(device, identity.other_node);
    case DeviceOwner::ambiguous:
      return notice::device_has_several_systems(device, node);
    case DeviceOwner::unknown:
    case DeviceOwner::own:
      break;
  }
  if (identity.permission != PowerPermission::denied) return std::nullopt;
  return notice::device_account_read_only(device);
}

}  // namespace clusterd
