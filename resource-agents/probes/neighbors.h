// Queries of the kernel's routes, neighbors and queues. None of them waits for the network.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"
#include "resource-agents/probes/guest_link.h"

namespace clusterd::probes {

// Returns the link on which this host reaches `address` without a router. Returns nullopt if there
// is none, and for the host's own addresses. Fails if the kernel cannot be queried.
[[nodiscard]] Result<std::optional<DirectLink>> find_direct_link(const IpAddress& address);

// Returns the MAC address, in lower case, to which the kernel sends the packets for `address`, or
// an empty string while it has none. Makes the kernel resolve or confirm it, so a later call may
// differ. Fails without CAP_NET_ADMIN.
[[nodiscard]] Result<std::string> resolve_neighbor(const DirectLink& link,
                                                   const IpAddress& address);

// Returns how many frames the filters of tc have dropped on an interface, which is 0 if it has
// none. The count wraps around. Fails if the kernel cannot be queried.
[[nodiscard]] Result<std::uint32_t> count_dropped_frames(const std::string& device);

}  // namespace clusterd::probes
