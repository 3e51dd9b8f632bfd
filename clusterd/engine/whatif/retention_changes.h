// The warnings about a change of the configuration that lets points be removed earlier.
#pragma once

#include <vector>

#include "clusterd/model/config/check.h"

namespace clusterd {

// Returns a warning for each key of `after` that keeps fewer restore points or recovery points than
// `before`, and for each changed `keep` that no prune will apply. Both must be valid.
[[nodiscard]] std::vector<Finding> retention_findings(const Configuration& before,
                                                      const Configuration& after);

}  // namespace clusterd
