// Explains why a VM that the reserve (reserve.h) names could not be restarted on any other node.
#pragma once

#include <map>
#include <vector>

#include "clusterd/engine/placement/scheduler/placement.h"

namespace clusterd {

// Returns the nodes on which the reserve counts the VMs of a plan. It does not rely on migrations,
// so a VM that waits for one is omitted.
[[nodiscard]] std::map<VmId, NodeId> direct_nodes(const std::vector<Placement>& placements);

struct BlockingCause {
  Notice cause;   // a reserve_vm_unplaceable, with the reason of each remaining node
  Notice advice;  // the general next step, for the case that no remedy was computed
};

// Precondition: reserve_of(state, now) has found that `vm` does not fit after a failure of the
// nodes `down`. It costs one plan and one model, but no search.
[[nodiscard]] BlockingCause explain_blocking(const ClusterState& state,
                                             const std::vector<NodeId>& down, const VmId& vm,
                                             ClusterTime now);

}  // namespace clusterd
