// Runs the command and the checks of one copy in the test of a recovery plan, and evaluates them.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/data/site_test.h"
#include "resource-agents/block/copy/test_checks.h"

namespace clusterd::site {

struct CopyOutcome {
  SiteTestOutcome outcome = SiteTestOutcome::aborted;
  std::string detail;
};

// Repeats `after_start` in the guest until it succeeds, and then the checks until they pass. Blocks
// until then, until `copy.timeout` has passed, or until `copy.keep_going` returns false.
[[nodiscard]] CopyOutcome check_plan_copy(block::CopyUnderTest copy,
                                          const std::vector<std::string>& after_start,
                                          block::TestNetwork& network);

// A copy passes only if every check has run and passed.
[[nodiscard]] CopyOutcome outcome_of(const std::vector<TestedCheck>& checks);

// The result is that of the worst copy, in the order failed, aborted, incomplete, passed.
[[nodiscard]] SiteTestResult summarize(std::vector<TestedVm> vms);

}  // namespace clusterd::site
