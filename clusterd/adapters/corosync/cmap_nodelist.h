// What corosync.conf says of the nodes, read from the running Corosync through libcmap.
#pragma once

#include <corosync/cmap.h>

#include <map>
#include <set>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

struct ConfiguredNode {
  std::string name;  // nodelist's `name`; ring0_addr when it has none
  std::uint32_t votes = 1;
};

struct Nodelist {
  NodeId self;
  std::map<NodeId, ConfiguredNode> nodes;
  // How long Corosync itself may take for one membership change on account of a quorum device.
  Duration device_patience{0};
};

// Blocks for some round trips to Corosync: for startup and tools, not for the main loop.
// Errors: Corosync does not run, or its configuration lacks a nodelist with ids and names.
[[nodiscard]] Result<Nodelist> read_nodelist();
// The same on an open connection.
[[nodiscard]] Result<Nodelist> read_nodelist(cmap_handle_t cmap);

// Returns the address or host name of every link of every node in the running Corosync's nodelist.
// Blocks like read_nodelist. Returns an error if Corosync does not run or has no nodelist.
[[nodiscard]] Result<std::set<std::string>> read_link_addresses();

// What stands at a key; empty or `otherwise` when it is not there, or of another type.
[[nodiscard]] std::string string_at(cmap_handle_t cmap, const std::string& key);
[[nodiscard]] std::uint32_t number_at(cmap_handle_t cmap, const std::string& key,
                                      std::uint32_t otherwise);

// How long it takes at most until messages go round again after a host has fallen silent: `token`
// and `consensus`, or until the arbiter has lost it, too: votequorum ends no membership change
// without its word. Source: corosync 3.1.7, exec/votequorum.c (votequorum_sync_process).
[[nodiscard]] Duration longest_ring_change(cmap_handle_t cmap);
// "libcpg: cannot join: Corosync is not ready yet (code 6)", shared by this folder.
[[nodiscard]] Error corosync_error(const std::string& what, cs_error_t code);

}  // namespace clusterd
