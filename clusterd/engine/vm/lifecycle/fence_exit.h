// FenceExit ends this daemon when its node is to be fenced for a stuck start (R23) or for a lost
// storage (R38), and only if another node would do better. The other nodes never fence a member of
// their group (cluster/fencing/member_fence.h).
#pragma once

#include <optional>

#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// After this Exit::code, the daemon must stay out of the group for pause_for_fence().
inline constexpr int kExitForFence = 75;

class FenceExit {
 public:
  // Proposes AnnounceFenceExit once a fence has been due and unblocked for kFenceExitMargin. Emits
  // Exit when that entry has been accepted.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.due_since_);

 private:
  std::optional<Instant> due_since_;
};

// Returns when the node will be fenced or why it is not, or nullopt if stuck_start_fence() does.
[[nodiscard]] std::optional<Notice> describe_stuck_start_fence(const ClusterState& state,
                                                               NodeId node, ClusterTime now);

// Returns when a synced member will be fenced for a lost storage or why it is not, or nullopt if it
// has no storage_losses(). Takes O(VMs of the node) checks of constraints.
[[nodiscard]] std::optional<Notice> describe_storage_fence(const ClusterState& state, NodeId node,
                                                           ClusterTime now);

}  // namespace clusterd
