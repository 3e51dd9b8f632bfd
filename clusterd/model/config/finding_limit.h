// Limits the number of findings. One mistake in a profile or a template can cause millions.
//
// The limit applies to each kind separately, so that a frequent finding cannot hide a rare one.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/model/config/check.h"

namespace clusterd {

inline constexpr std::size_t kMaxFindingsOfKind = 50;

class FindingLimit {
 public:
  // Returns whether the finding is among the first kMaxFindingsOfKind with its code and severity.
  // A summary is always admitted, and so is a finding that was read from a daemon's reply.
  [[nodiscard]] bool admits(const Finding& finding);
  // Counts a finding that is expensive to build, and returns true, if summaries() does not need it.
  [[nodiscard]] bool count_if_full(NoticeCode code, Severity severity);
  // Returns the first finding of each kind that was not admitted. If there were others, its notice
  // is inside a notice::config_more_findings with their number.
  [[nodiscard]] std::vector<Finding> summaries() const;

 private:
  struct Kind {
    std::size_t count = 0;
    Finding first_left_out;
  };
  std::map<std::pair<std::string, Severity>, Kind> kinds_;
};

// Returns the findings that a FindingLimit admits, in their order, and then its summaries.
[[nodiscard]] std::vector<Finding> limit_findings(std::vector<Finding> findings);

}  // namespace clusterd
