#pragma once

#include <vector>

#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/state.h"

namespace clusterd {

using FenceLevels = std::vector<std::vector<NamedDevice>>;

// Returns the fence devices of a node, level by level, in the declared order. The result is empty
// if the node is not declared or has no fencing levels.
[[nodiscard]] FenceLevels fence_levels(const ClusterState& state, NodeId node);

}  // namespace clusterd
