// A failover record is opened when nodes with VMs are lost, and closed when their guests answer.
#pragma once

#include <cstddef>

#include "clusterd/model/message.h"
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

// Notes which guests of failovers and of recovery plans have answered after the entry `body`.
// Closes each record in which no VM that should run is down, or silent within its boot_grace. The
// coordinator's Tick bounds the delay after that time. A later answer is still noted.
void settle_failovers(ClusterState& state, const Body& body, bool reconfigured);

// Removes the oldest records until at most kFailoverLimit remain and all but the newest fit into
// kOldFailoversAllowance.
void trim_failovers(ClusterState& state);

}  // namespace clusterd
