// Plans the fences that end stuck starts (R23). Neither function can fail.
#pragma once

#include <optional>

#include "clusterd/engine/cluster/fencing/plan_fencing.h"

namespace clusterd {

// Adds the fences of stuck_start_fence() after which a VM could start on another node.
void plan_stuck_starts(const ClusterState& state, ClusterTime now, PowerPlan& plan);

// Returns when the node will be fenced or why it is not, or nullopt if stuck_start_fence() does.
[[nodiscard]] std::optional<Notice> describe_stuck_start_fence(const ClusterState& state,
                                                               NodeId node, ClusterTime now);

}  // namespace clusterd
