// Plans the power operations that the coordinator proposes. The plan depends only on the state and
// the time, so a new coordinator continues where the last one stopped. `apply` validates every
// intent again.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

struct PowerPlan {
  std::vector<OperatePower> intents;
  std::optional<ClusterTime> next;  // when the plan changes even if the state does not
};

// Returns the fences, status queries and power-on operations that are due. A lost node is fenced if
// it may hold VMs, or if the view cannot act until the node is confirmed dead. A node in the ring
// is fenced only at an operator's request or because its daemon is down (daemon_down.h).
[[nodiscard]] PowerPlan plan_power(const ClusterState& state, ClusterTime now);

struct LeaseEnds {
  FlatSet<NodeId> nodes;
  std::optional<ClusterTime> next;  // when the plan changes even if the state does not
};

// Returns the nodes whose watchdog lease the members let expire (R20). Ending a lease is a fence,
// so it has the same reasons, delays and limits as one by a device. Every member evaluates this.
[[nodiscard]] LeaseEnds plan_lease_ends(const ClusterState& state, ClusterTime now);

// Returns why the node is not confirmed dead yet. If anything waits for that, and neither a fence
// nor the watchdog is expected to end the wait, the result includes the command that does. The node
// must be lost.
[[nodiscard]] Notice describe_fence_wait(const ClusterState& state, NodeId id, ClusterTime now);

// Returns the same for the node's alarm, which leaves `confirm-dead` to its advice.
[[nodiscard]] Notice describe_fence_wait_in_alarm(const ClusterState& state, NodeId id,
                                                  ClusterTime now);

// Returns how long the VMs of an absent node wait for it. Unless queries of its power are expected
// to end the wait, the result includes the command that does. The node must have a clean shutdown.
[[nodiscard]] Notice describe_rejoin_wait(const ClusterState& state, NodeId id, ClusterTime now);

}  // namespace clusterd
