// Nodes that are in the Corosync ring without their daemon (R22). Their VMs keep running, but are
// not monitored. By default the cluster raises an alarm and waits. With `on_daemon_death: fence` it
// eventually fences the node, so that the VMs restart where they can be managed. A node that has no
// VM to lose is always fenced if it keeps other nodes from receiving a recovery plan (D6).
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// How long the daemon of a receiving node may take to restart. A failover waits equally long for
// the silence of the other site (P5), so the two waits overlap.
inline constexpr Duration kReceivingDaemonWait = kSiteSilence;

// The automatic fence of a node that is in the ring.
struct PendingFence {
  ClusterTime due;  // a timeout after the fault began, or after the last such fence
  std::optional<Notice> blocked_by;
  std::string plan{};  // the recovery plan for whose sake the node is fenced, if any
};

// Returns a member that would lack quorum without `node`, or nullopt. Corosync's own
// threshold covers two_node, and each member has its own connection to a quorum device.
// Precondition: all other nodes are members.
[[nodiscard]] std::optional<NodeId> member_losing_quorum(const ClusterState& state, NodeId node);

// Returns the fence that the missing daemon will cause. Apart from an announced exit, returns
// nullopt if the daemon runs or was stopped cleanly, or if the node is drained. Apart from a
// receiving node, also if the policy is `alert`, or if none of its VMs would be restarted.
[[nodiscard]] std::optional<PendingFence> daemon_down_fence(const ClusterState& state, NodeId node,
                                                            ClusterTime now);

// Returns what will happen to a node without its daemon, including any planned fence.
[[nodiscard]] Notice describe_daemon_down(const ClusterState& state, NodeId node, ClusterTime now);

}  // namespace clusterd
