// Lists the ports of an Open vSwitch bridge, which only its database knows. This blocks.
#pragma once

#include <optional>
#include <set>
#include <string>

namespace clusterd::readiness {

// Returns the interfaces of the bridge, except the host's own internal ports. For a bridge that is
// a VLAN of another one, it returns those of the latter. Returns nullopt if Open vSwitch is absent,
// does not respond, or has no such bridge.
[[nodiscard]] std::optional<std::set<std::string>> open_vswitch_ports(const std::string& bridge);

}  // namespace clusterd::readiness
