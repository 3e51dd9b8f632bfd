// Reads the knet links of the running Corosync, and changes how Corosync uses them. Every function
// blocks, and must run on a Worker.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/adapters/corosync/link_table.h"
#include "clusterd/base/result.h"

namespace clusterd::corosync {

struct LinkEndpoint {
  std::string name;        // as in corosync.conf
  std::string address;     // numeric, IPv4 or IPv6
  std::uint16_t port = 0;  // of knet
  std::uint32_t mtu = 0;   // of the route to the address
};

struct KnetLinks {
  std::map<LinkPath, LinkEndpoint> endpoints;  // also of this node; none for other transports
  std::set<LinkPath> connected;                // as knet reports it
  FlatMap<NodeId, std::string> names;
  FlatMap<NodeId, std::uint32_t> votes;
  std::string key;  // Corosync's secret; empty if it does not authenticate
};

// Returns KnetLinks::key. Fails if the key cannot be read, or on a voter without a running
// Corosync.
[[nodiscard]] Result<std::string> read_corosync_key();

// Returns nullopt if Corosync is not running. Fails if its key cannot be read, or if a link has an
// address that cannot be resolved. Like Corosync, it resolves each name only once: it takes the
// known addresses from `before`, which may be null.
[[nodiscard]] Result<std::optional<KnetLinks>> read_knet_links(const KnetLinks* before);

// Like read_knet_links(), but includes the satellites, and also works on one. They have no entry in
// `votes`. A path that knet does not use counts as connected, and has no port and no MTU. Fails on
// a voter without a running Corosync, and on a satellite that corosync.conf does not list.
[[nodiscard]] Result<KnetLinks> read_links_of_all_nodes(const KnetLinks* before);

// Returns the address or host name of every link of every voter and satellite. Fails on a voter
// without a running Corosync, or if corosync.conf cannot be read.
[[nodiscard]] Result<std::set<std::string>> read_link_addresses();

// Makes knet send IP packets of at most `mtu` bytes, or restores the configured value. Fails if
// Corosync is not running, or is older than 3.1.7 and so lacks `knet_mtu`.
[[nodiscard]] Status limit_knet_mtu(std::optional<std::uint32_t> mtu);

// The kernel removes a block after this time, in case the daemon has died.
inline constexpr Duration kBlockLifetime{20000};

// Makes the kernel drop knet's packets from exactly these links, which knet then considers down at
// both ends. Fails if nft fails, and then changes nothing.
[[nodiscard]] Status block_links(const KnetLinks& links, const std::set<LinkPath>& blocked);

// Returns the socket address for a numeric `address`. Its family is AF_UNSPEC for any other text.
[[nodiscard]] sockaddr_storage socket_address(const std::string& address, std::uint16_t port);
// Returns the address in the form of LinkEndpoint::address, or an empty string if it has no family.
[[nodiscard]] std::string numeric_address(const sockaddr_storage& address);

}  // namespace clusterd::corosync
