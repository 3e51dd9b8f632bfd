// The nftables rules that keep the guests of a node out of the connections of mirrors
// (docs/design/hardening.md#mirrors).
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/ip_address.h"

namespace clusterd::drbd {

// The rules apply to the ports of Linux bridges whose names begin with this, as libvirt's taps do.
inline constexpr const char* kFilteredTaps = "vnet";

// Returns the input for `nft -f` that replaces the table. Guests can then neither send nor receive
// a TCP segment from or to one of `ends`, each an address and a port. Nor can they use or announce
// one of the `reserved` addresses. Without any end, the input only removes the table.
[[nodiscard]] std::string guest_rules(const std::set<std::pair<IpAddress, std::uint16_t>>& ends,
                                      const std::set<IpAddress>& reserved);

}  // namespace clusterd::drbd
