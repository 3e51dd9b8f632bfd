// Members on which a start is stuck (R23). The VM may start nowhere else while that start can still
// take effect. `conditions.on_stuck_start` determines whether the node is fenced to end the wait.
// No member is fenced (S6), so its daemon first leaves the group (member_fence.h).
#pragma once

#include <optional>

#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the operation is a start whose outcome is unknown, or whose node reports that
// libvirt is unusable. The `deadline` of such an operation is the time at which it became stuck.
[[nodiscard]] bool is_stuck_start(const ClusterState& state, const VmOperation& operation);

// Returns the fence that the node's stuck starts will cause. Returns nullopt if it has none, if the
// policy is `alert`, or if the node is not a synced member.
[[nodiscard]] std::optional<PendingFence> stuck_start_fence(const ClusterState& state, NodeId node,
                                                            ClusterTime now);

// Updates the deadlines of the node's starts after its libvirt has become usable or unusable.
void note_libvirt_change(ClusterState& state, NodeId node);

}  // namespace clusterd
