#include "clusterd/runtime/reported_status.h"

#include <algorithm>
#include <iterator>
#include <set>

#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/notices/alarm_fingerprint.h"

namespace clusterd {

StatusReport reported_status(const ClusterState& state, const LocalView& local, ClusterTime now,
                             const std::optional<Reserve>& reserve) {
  StatusReport report = report_current_status(state, local, now, reserve ? &*reserve : nullptr);
  const ClusterTime date = date_of(state, now);
  for (const Acknowledgement& one : state.acknowledgements) {
    if (date < one.until) report.acknowledged.push_back({one, {}});
  }
  if (report.acknowledged.empty()) return report;
  // Of several that cover a problem, the one that lasts longest is shown with it.
  std::ranges::stable_sort(report.acknowledged, std::greater{},
                           [](const AcknowledgedProblem& one) { return one.record.until; });
  std::vector<Notice> raised;
  std::set<std::string> covered;
  for (AlarmGroup& group : group_alarms(report.alarms)) {
    const auto cover = std::ranges::find_if(report.acknowledged, [&](const auto& one) {
      return one.record.problem == group.id && is_covered_by(group, one.record.fingerprint);
    });
    if (cover != report.acknowledged.end()) covered.insert(group.id);
    auto& into = cover == report.acknowledged.end() ? raised : cover->alarms;
    std::ranges::move(group.alarms, std::back_inserter(into));
  }
  report.alarms = std::move(raised);
  // These were made for another extent, and end no later than the newest of their problem. An
  // outdated node does not know whether a problem of the cluster has ended.
  std::erase_if(report.acknowledged, [&](const AcknowledgedProblem& one) {
    return one.alarms.empty() && (!local.active || covered.contains(one.record.problem));
  });
  return report;
}

}  // namespace clusterd
