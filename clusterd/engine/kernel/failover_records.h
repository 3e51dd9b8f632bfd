// A failover record is opened when nodes with VMs are lost, and closed when these VMs run again.
#pragma once

#include <cstddef>

#include "clusterd/model/state.h"

namespace clusterd {

// All failover records except the newest may together take this many bytes of a snapshot.
inline constexpr std::size_t kOldFailoversAllowance = 4 * 1024 * 1024;
// An upper bound on the encoded size of one VM in a record, in bytes, without its name.
inline constexpr std::size_t kFailoverEntry = 128;

// Opens a record for the nodes that the current entry marked as lost, unless they hold no VM that
// should run. `ring` is the time at which `planner`, the coordinator, saw the new membership.
void open_failover(ClusterState& state, const FlatSet<NodeId>& lost, ClusterTime ring,
                   NodeId planner);

// Closes each record whose VMs are all active again or no longer supposed to run.
void settle_failovers(ClusterState& state);

// Removes the oldest records until at most kFailoverLimit remain and all but the newest fit into
// kOldFailoversAllowance.
void trim_failovers(ClusterState& state);

}  // namespace clusterd
