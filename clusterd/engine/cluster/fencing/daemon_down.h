// Nodes that are in the Corosync ring without their daemon (R22). Their VMs keep running, but are
// not monitored. By default the cluster raises an alarm and waits. With `on_daemon_death: fence` it
// eventually fences the node, so that the VMs restart where they can be managed.
#pragma once

#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// The automatic fence of a node that is in the ring.
struct PendingFence {
  ClusterTime due;  // a timeout after the fault began, or after the last such fence
  std::optional<Notice> blocked_by;
};

// Returns the fence that the missing daemon will cause. Apart from a stuck start, returns nullopt
// if the policy is `alert`, the daemon runs or was stopped cleanly, the node is drained, or none of
// its VMs would be restarted.
[[nodiscard]] std::optional<PendingFence> daemon_down_fence(const ClusterState& state, NodeId node,
                                                            ClusterTime now);

// Returns what will happen to a node without its daemon, including any planned fence.
[[nodiscard]] Notice describe_daemon_down(const ClusterState& state, NodeId node, ClusterTime now);

}  // namespace clusterd
