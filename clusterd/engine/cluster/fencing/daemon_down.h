// Nodes that are in the Corosync ring without their daemon (R22). Their VMs keep running, but are
// not monitored. The cluster raises an alarm, and by default fences the node only if no guest works
// there (census.h). With `on_daemon_death: fence` it eventually fences the node in any case, so
// that the VMs restart where they can be managed. A node that has no VM to lose is always fenced if
// it keeps other nodes from receiving a recovery plan (D6).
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

// Returns whether an operator is working on the node: it is drained, or was stopped cleanly.
[[nodiscard]] inline bool is_attended(const NodeState& node) {
  return node.clean_shutdown || node.maintenance;
}

// Returns whether a site failover waits for the receiving node of the plan.
[[nodiscard]] bool waits_for_activation(const PlanState& plan);

// Returns the end of the `wait` for a daemon that is down. A node that may be booting gets at least
// `fencing.startup_wait`.
[[nodiscard]] ClusterTime end_of_daemon_wait(const ClusterState& state, const NodeState& node,
                                             Duration wait);

// Returns a member that would lack quorum without `node`, or nullopt. Corosync's own
// threshold covers two_node, and each member has its own connection to a quorum device.
// Precondition: all other nodes are members.
[[nodiscard]] std::optional<NodeId> member_losing_quorum(const ClusterState& state, NodeId node);

// Returns the fence that the missing daemon will cause. Apart from an announced exit, returns
// nullopt if the daemon runs or was stopped cleanly, or if the node is drained. Apart from a
// receiving node, also if the policy is `alert`, if it is `auto` and there is no census_fence(), or
// if none of its VMs would be restarted.
[[nodiscard]] std::optional<PendingFence> daemon_down_fence(const ClusterState& state, NodeId node,
                                                            ClusterTime now);

// Returns what will happen to a node without its daemon, including any planned fence.
[[nodiscard]] Notice describe_daemon_down(const ClusterState& state, NodeId node, ClusterTime now);

}  // namespace clusterd
