// Predicts the result of a configuration change. `clusterctl apply` shows it before it applies the
// change, and the daemon uses the same checks.
#pragma once

#include "clusterd/engine/admin/commands/state_copy.h"
#include "clusterd/model/api/review.h"
#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the findings and the consequences of `change` at the cluster time `now`. Ignores
// `change.base`. With `scratch`, it reuses the copy of the state that an earlier call has made.
// `problems` are those that the nodes will report once the change is applied.
[[nodiscard]] ConfigurationReview review(const ClusterState& state,
                                         const ChangeConfiguration& change, ClusterTime now,
                                         ScratchState* scratch = nullptr,
                                         const std::vector<ExpectedProblem>& problems = {});

}  // namespace clusterd
