// Validates a configuration change against the cluster state, without admission control.
#pragma once

#include <vector>

#include "clusterd/model/api/review.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the resulting configuration and all findings about its structure, its ranges and its
// conflicts with `state`. Ignores `change.base`. All replicas get the same result.
[[nodiscard]] ValidatedChange validate_change(const ClusterState& state,
                                              const ChangeConfiguration& change,
                                              Purpose purpose = Purpose::apply);

// Returns the first finding that is an error, or nullptr.
[[nodiscard]] const Finding* first_error(const std::vector<Finding>& findings);

}  // namespace clusterd
