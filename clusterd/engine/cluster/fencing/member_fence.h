// The automatic fence of a member, for a stuck start (R23) or a lost storage (R38).
//
// No member is fenced (S6). Its own daemon decides that a fence would help (vm/lifecycle/
// fence_exit.h), logs AnnounceFenceExit and leaves the group. A daemon that merely crashes has
// announced nothing, so its node is not fenced for these causes.
#pragma once

#include <optional>

#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Returns how long a daemon that has exited for this fence stays out of the group: 60 s, or until
// an armed watchdog has certainly reset the node if that takes longer. For a drill, it is the sum.
[[nodiscard]] Duration pause_for_fence(const NodeState& node);

// Returns why the cluster must not take the node down on purpose, or nullopt: the cluster is
// disarmed, quorum needs the node, another node is being fenced, or a limit of R19 applies.
[[nodiscard]] std::optional<Notice> member_outage_blocker(const ClusterState& state, NodeId node,
                                                          ClusterTime now);

// The same for a fence with either cause, which also needs a device or a watchdog that could
// confirm the death.
[[nodiscard]] std::optional<Notice> member_fence_blocker(const ClusterState& state, NodeId node,
                                                         ClusterTime now);

// Returns the fence of a node whose daemon has left as it announced. Returns nullopt from
// pause_for_fence() after the announcement, and once that fence has failed or was cancelled.
[[nodiscard]] std::optional<PendingFence> announced_fence(const ClusterState& state, NodeId node,
                                                          ClusterTime now);

// Returns whether the node's daemon has left as it announced, with an armed watchdog. It has given
// up its lease, so the node is reset even if the fence fails or is cancelled.
[[nodiscard]] bool awaits_watchdog_reset(const ClusterState& state, NodeId node, ClusterTime now);

// Records the announcement. Rejects it unless it comes from the current daemon of a synced member,
// if there is a member_fence_blocker(), and if the lost storage is no longer a reason.
std::optional<Notice> on(ApplyContext& entry, const AnnounceFenceExit& body);

}  // namespace clusterd
