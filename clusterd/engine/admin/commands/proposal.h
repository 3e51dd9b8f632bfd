// Runs admission control and scheduling for a command before it enters the log, so that `apply`
// does not depend on heuristics (R27). These functions may take a few tenths of a second in a large
// cluster.
#pragma once

#include "clusterd/engine/admin/commands/apply_config.h"
#include "clusterd/engine/admin/commands/state_copy.h"
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/model/message.h"

namespace clusterd {

// Returns `body` with a Decision for `state` at the cluster time `now`, if it needs one. Other
// messages are returned unchanged. Cannot fail: a denial is part of the decision.
[[nodiscard]] Body prepare_proposal(const ClusterState& state, Body body, ClusterTime now);
// Returns the same, and reuses the copy of the state that an earlier call has left in `scratch`.
[[nodiscard]] Body prepare_proposal(const ClusterState& state, Body body, ClusterTime now,
                                    ScratchState& scratch);

// Applies the prepared command `body` of `sender` to a copy of the state, so that the next command
// can be decided before this one has passed through the log. Ignores rejections and other messages.
void project_command(ClusterState& copy, NodeId sender, const Body& body);

// Returns the decision in `body`, or nullptr.
[[nodiscard]] const Decision* decision_of(const Body& body);

// Returns whether prepare_proposal() may have to compute a decision for `body`. This is cheap.
[[nodiscard]] bool may_need_decision(const Body& body);

// Returns the result of validate_change(), plus the error or warning of admission control, if any.
[[nodiscard]] ValidatedChange evaluate_change(const ClusterState& state,
                                              const ChangeConfiguration& change);

}  // namespace clusterd
