// The fences that a drill requests (R39). They take the paths of real fences. These queries
// identify them where a test must not count as a fault, or must use one method only.
#pragma once

#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the fence that a drill has recently requested for this boot of the node, or nullptr.
[[nodiscard]] const DrillFence* drill_fence_of(const ClusterState& state, const NodeState& node,
                                               const BootId& boot);

// Returns whether the fence of a drill may still take the node down at the cluster time `now`.
[[nodiscard]] bool awaits_drill_fence(const ClusterState& state, const NodeState& node,
                                      ClusterTime now);

// Returns until when the devices spare a node whose watchdog a drill tests, or nullopt for any
// other node. While the node is in the ring, that is just before the wait for its watchdog ends.
// After its loss, it is just after that wait.
[[nodiscard]] std::optional<ClusterTime> end_of_watchdog_test(const ClusterState& state,
                                                              const NodeState& node);

}  // namespace clusterd
