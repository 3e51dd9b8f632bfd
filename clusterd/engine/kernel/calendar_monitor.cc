#include "clusterd/engine/kernel/calendar_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/model/limits.h"

namespace clusterd {

void CalendarMonitor::reconcile(StepContext& context) const {
  // Smaller changes come from the delay of messages, and are not worth a log entry.
  constexpr Duration kResolution = std::chrono::seconds(5);
  if (!context.synced()) return;
  const ReportCalendar& reported = context.state().nodes.at(context.self().node).checks.calendar;
  ReportCalendar current{reported.clock_offset_ms, expiring_.value_or(reported.expiring)};
  if (clock_) {
    const ClusterTime wall =
        std::clamp(clock_->wall_at(context.now()), ClusterTime{}, limits::kLatest);
    const Duration offset = wall - context.cluster_now();
    if (std::chrono::abs(offset - Duration(reported.clock_offset_ms)) > kResolution) {
      current.clock_offset_ms = offset.count();
    }
  }
  if (current != reported) context.propose(std::move(current));
}

}  // namespace clusterd
