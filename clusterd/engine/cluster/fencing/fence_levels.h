#pragma once

#include <vector>

#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/state.h"

namespace clusterd {

using FenceLevels = std::vector<std::vector<NamedDevice>>;

// Returns the fence devices of a node, level by level, in the declared order. The result is empty
// if the node is not declared or has no fencing levels.
[[nodiscard]] FenceLevels fence_levels(const ClusterState& state, NodeId node);

// The same for a check, which finds out again how each device is reached.
[[nodiscard]] FenceLevels fence_levels_to_check(const ClusterState& state, NodeId node);

// Returns the levels that may be used for a fence, a power-on or a query of a node that is not a
// member. It omits those with a device that could switch another system (R17), and directs each
// Redfish agent at the system that was found to be the node.
[[nodiscard]] FenceLevels usable_fence_levels(const ClusterState& state, NodeId node);

}  // namespace clusterd
