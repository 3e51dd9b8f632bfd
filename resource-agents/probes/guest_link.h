// Decides whether the packets that this host sends to an address arrive at a guest
// (docs/design/health.md#guest-addresses).
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"

namespace clusterd::probes {

// A network to which this host is attached without a router.
struct DirectLink {
  unsigned index = 0;  // of the interface that has the route
  // That interface, and those below it down to a bridge or a network card.
  std::set<std::string> devices{};
  bool is_bridged = false;  // one of them is a Linux bridge

  // Returns whether the guest's interface is attached to this network.
  [[nodiscard]] bool has(const libvirt::GuestInterface& interface) const {
    return devices.contains(interface.network) || devices.contains(interface.device);
  }
};

enum class AddressOwner : std::uint8_t {
  guest,
  unresolved,     // it is on a network of the guest, where no machine has replied yet
  other_machine,  // on a network of the guest
  other_network,  // behind a router, or on a link to which the guest is not attached
};

// Returns the MAC address of the neighbor, or an empty string; see resolve_neighbor().
using ResolveNeighbor = std::function<Result<std::string>(const DirectLink&)>;

// Returns the owner of an address on `link`, which is nullopt for a routed address. Calls `resolve`
// only for a network of the guest, and fails only if that does.
[[nodiscard]] Result<AddressOwner> find_owner(
    const std::optional<DirectLink>& link, const std::vector<libvirt::GuestInterface>& interfaces,
    const ResolveNeighbor& resolve);

}  // namespace clusterd::probes
