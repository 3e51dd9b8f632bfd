#include "resource-agents/probes/guest_link.h"

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"

namespace clusterd::probes {

Result<AddressOwner> find_owner(const std::optional<DirectLink>& link,
                                const std::vector<libvirt::GuestInterface>& interfaces,
                                const ResolveNeighbor& resolve) {
  if (!link) return AddressOwner::other_network;
  // A paired site chooses the MAC addresses of its VMs, so each one counts only on its own network.
  std::set<std::string> macs;
  for (const libvirt::GuestInterface& interface : interfaces) {
    if (link->has(interface)) macs.insert(interface.mac);
  }
  if (macs.empty()) return AddressOwner::other_network;
  const Result<std::string> mac = resolve(*link);
  if (!mac) return mac.error();
  if (mac.value().empty()) return AddressOwner::unresolved;
  return macs.contains(mac.value()) ? AddressOwner::guest : AddressOwner::other_machine;
}

}  // namespace clusterd::probes
