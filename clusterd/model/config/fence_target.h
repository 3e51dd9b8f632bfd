// Determines which power targets the fence devices switch, and finds targets that serve two nodes.
// Fencing one of these nodes would power off the other one and leave the first one running.
// The rules and their limits are in docs/design/configuration.md#unsafe-configurations.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Maps a host name, as fence_host() returns it, to its addresses in the form of IpAddress::str().
using ResolvedHosts = std::map<std::string, std::set<std::string>>;

// Returns the host name or address that the device's agent connects to, in lower case. Returns an
// empty string if the options name none.
[[nodiscard]] std::string fence_host(const FenceDevice& device);

// Returns whether the agent may take the name of the node as its plug or address, which the agents
// do if the options name none.
[[nodiscard]] bool may_use_node_name(const FenceDevice& device);

// Returns whether the device still works when its host has lost all power. Without `survives_host`,
// that is assumed only for the known agents of PDUs, chassis, hypervisors and clouds.
[[nodiscard]] bool outlives_its_host(const FenceDevice& device);

// The protocol in which a device's BMC can be asked which host it belongs to.
enum class BmcProtocol : std::uint8_t { none, ipmi, redfish };
[[nodiscard]] BmcProtocol bmc_protocol(const std::string& agent);

// Returns the device with its agent directed at the Redfish system `uri`, unless that is empty.
[[nodiscard]] FenceDevice with_system(FenceDevice device, const std::string& uri);

struct FenceUse {
  std::string node;
  std::size_t level = 0;
  std::string device;
};

// Returns the configuration path of the use, such as "nodes.n1.fencing[0][bmc]".
[[nodiscard]] std::string path_of(const FenceUse& use);

struct SharedTarget {
  FenceUse first;  // the node whose name sorts first
  FenceUse second;
};

// Returns one entry for each use of a device whose target also serves an earlier node. Host names
// are compared as text, and by their addresses if `resolved` has them. Devices that are not
// declared are ignored. Pure; cannot fail.
[[nodiscard]] std::vector<SharedTarget> shared_power_targets(const Configuration& config,
                                                             const ResolvedHosts& resolved = {});

// Returns the error for `shared`, with the paths of both nodes and both devices.
[[nodiscard]] Finding finding_of(const SharedTarget& shared);

}  // namespace clusterd
