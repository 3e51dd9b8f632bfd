// Detects that `nft flush ruleset` has removed the filters of the guests, and has libvirt restore
// its part of them (R45).
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::networks {

// Returns a non-blocking socket that receives a message after each change of nftables.
[[nodiscard]] Result<Descriptor> subscribe_to_rules();
// Reads one datagram from that socket. Returns whether a table was deleted, or messages were lost.
[[nodiscard]] bool read_table_deletion(const Descriptor& socket);

// Returns whether the table of domain::address_rules() exists. Blocks.
[[nodiscard]] Result<bool> has_address_table();
// If a guest has a filter, reloads libvirt, which then rebuilds the rules of all ports. It does so
// afterwards, and reports a failure only in its log. Blocks for as long as libvirt hangs.
[[nodiscard]] Status reload_port_filters(const std::string& libvirt_uri);

}  // namespace clusterd::networks
