// The status as users see it. cluster_status.h describes this node's copy of the state; this module
// adds the reserve, and reports nodes and VMs as `unknown` if that copy may be outdated.
#pragma once

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/placement/reserve/reserve.h"

namespace clusterd {

// Returns the complete status. `capacity` is the result of reserve_of() for `state`, or nullptr.
// Unless `local.active`, the replica may be outdated: the report then has no conclusions (see
// outdated.h), and all VMs, and the nodes whose daemon is not in `local.group`, are `unknown`. So
// are the nodes in `local.unconfirmed` and their VMs. Cannot fail.
[[nodiscard]] StatusReport report_current_status(const ClusterState& state, const LocalView& local,
                                                 ClusterTime now, const Reserve* capacity);

// These return the same nodes and VMs as report_current_status(), without the cost of the rest.
[[nodiscard]] std::vector<NodeReport> report_current_nodes(const ClusterState& state,
                                                           const LocalView& local, ClusterTime now);
[[nodiscard]] std::vector<VmReport> report_current_vms(const ClusterState& state,
                                                       const LocalView& local, ClusterTime now,
                                                       const VmPredicate& wanted);

// Turns `vm` into `unknown` if the replica may be outdated, or its node is unconfirmed. The last
// known state moves into the reason. A `duplicate` (active twice) is kept: it must never be hidden.
void mark_if_stale(const ClusterState& state, const LocalView& local, VmReport& vm);

}  // namespace clusterd
