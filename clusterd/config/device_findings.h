// Checks the block devices that a change newly gives to guests (V18) and to mirrors (M10).
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/config/node_facts.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

// Returns the value of Questions::devices for a change from `stored` to `next`.
[[nodiscard]] std::set<std::string> device_questions(const Configuration& stored,
                                                     const Configuration& next);

// Returns the findings from the answers to those questions. They are only warnings if the change
// `restores` what has existed, and for the disks of a VM that is adopted while it runs.
[[nodiscard]] std::vector<Finding> device_findings(const Configuration& stored,
                                                   const Configuration& next,
                                                   const NodeFacts& facts, bool restores);

}  // namespace clusterd::config
