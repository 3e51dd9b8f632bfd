// StuckStartExit ends this daemon when its node is to be fenced for a stuck start (R23). The other
// nodes never fence a member of their group (S6).
#pragma once

#include <optional>

#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// After this Exit::code, the daemon must stay out of the group for kPauseForFence.
inline constexpr int kExitForFence = 75;

class StuckStartExit {
 public:
  // Emits Exit once the fence has been due for a while, and a VM could start on another node.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.due_since_);

 private:
  std::optional<Instant> due_since_;
};

// Returns when the node will be fenced or why it is not, or nullopt if stuck_start_fence() does.
[[nodiscard]] std::optional<Notice> describe_stuck_start_fence(const ClusterState& state,
                                                               NodeId node, ClusterTime now);

}  // namespace clusterd
