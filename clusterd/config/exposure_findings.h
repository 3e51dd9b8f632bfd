// Rejects the declarations that would newly expose the secret of a fence device to local users, or
// the connection of a mirror to a guest. Each node raises an alarm for those that exist already.
#pragma once

#include <vector>

#include "clusterd/config/node_facts.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

// Sets Questions::addresses and Questions::kg_files for a change from `stored` to `next`.
void add_exposure_questions(const Configuration& stored, const Configuration& next,
                            Questions& questions);

// Returns the findings from the answers to those questions. They are only warnings if the change
// `restores` what has existed, and for a VM that is adopted while it runs.
[[nodiscard]] std::vector<Finding> exposure_findings(const Configuration& stored,
                                                     const Configuration& next,
                                                     const NodeFacts& facts, bool restores);

}  // namespace clusterd::config
