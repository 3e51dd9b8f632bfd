#include "clusterd/model/config/finding_limit.h"

#include "clusterd/notices/config_limits.h"
#include "clusterd/notices/core.h"

namespace clusterd {

bool FindingLimit::admits(const Finding& finding) {
  if (finding.notice == notice::config_more_findings) return true;
  if (finding.notice == notice::external_message) return true;
  Kind& kind = kinds_[{std::string(finding.notice.code()), finding.severity}];
  if (kind.count == kMaxFindingsOfKind) kind.first_left_out = finding;
  return ++kind.count <= kMaxFindingsOfKind;
}

bool FindingLimit::count_if_full(NoticeCode code, Severity severity) {
  Kind& kind = kinds_[{std::string(code.name), severity}];
  if (kind.count <= kMaxFindingsOfKind) return false;
  ++kind.count;
  return true;
}

std::vector<Finding> FindingLimit::summaries() const {
  std::vector<Finding> summaries;
  for (const auto& [key, kind] : kinds_) {
    if (kind.count <= kMaxFindingsOfKind) continue;
    Finding& summary = summaries.emplace_back(kind.first_left_out);
    const std::size_t others = kind.count - kMaxFindingsOfKind - 1;
    if (others != 0) summary.notice = notice::config_more_findings(summary.notice, others);
  }
  return summaries;
}

std::vector<Finding> limit_findings(std::vector<Finding> findings) {
  FindingLimit limit;
  std::vector<Finding> kept;
  for (Finding& finding : findings) {
    if (limit.admits(finding)) kept.push_back(std::move(finding));
  }
  for (Finding& summary : limit.summaries()) kept.push_back(std::move(summary));
  return kept;
}

}  // namespace clusterd
