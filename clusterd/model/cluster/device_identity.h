// Which host a fence device controls, and whether its account may switch the power (R17).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/base/uuid.h"

namespace clusterd {

inline constexpr std::uint32_t kDeviceIdentityLevel = 4;  // the feature level that records it
inline constexpr std::size_t kSystemUriLimit = 200;       // in bytes

// The system UUID of each node that has reported one, by the name of the node.
using HostUuids = std::map<std::string, Uuid>;

enum class DeviceOwner : std::uint8_t {
  unknown,    // the device has no usable GUID, or one that no host has
  own,        // the host for which it is declared
  other,      // another host of the cluster
  ambiguous,  // it has several Redfish systems, and none is known to be the host
};
constexpr DeviceOwner enum_last(DeviceOwner /*type*/) {
  return DeviceOwner::ambiguous;
}

enum class PowerPermission : std::uint8_t { unknown, granted, denied };
constexpr PowerPermission enum_last(PowerPermission /*type*/) {
  return PowerPermission::denied;
}

struct DeviceIdentity {
  DeviceOwner owner = DeviceOwner::unknown;
  std::string other_node{};  // the owner, if that is another host
  std::string system{};      // the URI of the host among several Redfish systems, or empty
  PowerPermission permission = PowerPermission::unknown;

  CLUSTERD_FIELDS(s.owner, s.other_node, s.system, s.permission);
  friend bool operator==(const DeviceIdentity&, const DeviceIdentity&) = default;
};

// The part of a status query that has identified the devices of a member.
struct IdentityChecks {
  std::map<std::string, DeviceIdentity> devices{};  // without those that gave no clear reply
  Digest hosts{};                                   // of the HostUuids that they were compared with
  Duration took{0};                                 // in addition to the query of the power status

  CLUSTERD_FIELDS(s.devices, s.hosts, s.took);
  friend bool operator==(const IdentityChecks&, const IdentityChecks&) = default;
};

// What a BMC reports about itself.
struct BmcDescription {
  struct System {
    std::optional<Uuid> guid{};
    std::string uri{};  // empty with IPMI
  };
  std::vector<System> systems{};  // those that the agent may select; empty if there are too many
  PowerPermission permission = PowerPermission::unknown;
};

// Returns the only host whose system UUID is `guid`, or an empty string. BMCs send the bytes in the
// order of IPMI, of SMBIOS or of RFC 4122, and all three are accepted. A firmware's placeholder
// belongs to no host.
[[nodiscard]] std::string host_of_guid(const Uuid& guid, const HostUuids& hosts);

// Returns a digest that changes with any name or UUID.
[[nodiscard]] Digest digest_of_hosts(const HostUuids& hosts);

// Compares a BMC that is declared for `node` with the hosts. Cannot fail.
[[nodiscard]] DeviceIdentity identify_bmc(const BmcDescription& bmc, const std::string& node,
                                          const HostUuids& hosts);

// Returns why a device of `node` cannot be expected to fence it, or nullopt.
[[nodiscard]] std::optional<Notice> identity_problem(const DeviceIdentity& identity,
                                                     const std::string& device,
                                                     const std::string& node);

// Returns whether the device must not be used, because it would or could switch another system.
[[nodiscard]] inline bool is_misdirected(const DeviceIdentity& identity) {
  return identity.owner == DeviceOwner::other || identity.owner == DeviceOwner::ambiguous;
}

}  // namespace clusterd
