// Lets the review of a change use what the nodes have answered to the plan's questions (R44).
#pragma once

#include <vector>

#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/api/review.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Records the problems in `state` as if the nodes had reported them after the change. Ignores
// unknown names, and what was not checked.
void assume_problems(ClusterState& state, const std::vector<ExpectedProblem>& problems);

// Corrects a review that was computed from such a state: a VM does not start on a node that has a
// problem with it, and a reserve that rests on unchecked needs is not confirmed.
void qualify_review(ConfigurationReview& review, const ClusterState& state,
                    const std::vector<ExpectedProblem>& problems);

}  // namespace clusterd
