#include "clusterd/engine/admin/status/drill_status.h"

#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/notices/drill.h"

namespace clusterd {

void report_drills(const ClusterState& state, ClusterTime now, StatusReport& report) {
  // The nodes try once an hour, and a drill does not begin while the cluster is disarmed.
  constexpr Duration kGrace = std::chrono::hours(24);
  const auto& run = state.drill.run;
  const auto& last = state.drill.last;
  report.drill = {run, run && is_abandoned(*run, now), last, state.config.cluster.drill_every,
                  is_drill_due(state, now)};
  for (const auto& [id, node] : state.nodes) {
    if (awaits_drill_fence(state, node, now)) report.drill.is_fencing = true;
  }
  std::vector<Notice>& alarms = report.alarms;
  bool is_explained = false;
  const auto has_failed = [&](const DrillProof& proof) {
    is_explained = is_explained || (last && proof.failure == last->failure);
    return proof.failure.has_value();
  };
  for (const NodeReport& node : report.nodes) {
    for (const NodeReport::Device& device : node.fence_devices) {
      if (!has_failed(device.proof)) continue;
      alarms.push_back(
          notice::alarm_device_failed_drill(node.name, device.name, device.proof.failure));
    }
    if (has_failed(node.watchdog_proof)) {
      const std::optional<Notice>& failure = node.watchdog_proof.failure;
      const bool was_silent = failure == notice::watchdog_did_not_fire;
      alarms.push_back(was_silent ? notice::alarm_watchdog_did_not_fire(node.name)
                                  : notice::alarm_watchdog_failed_drill(node.name, failure));
    }
  }
  if (last && last->failure && !is_explained) {
    alarms.push_back(notice::alarm_drill_failed(last->failure));
  }
  if (report.drill.abandoned) {
    alarms.push_back(notice::alarm_drill_abandoned(canary_name(run->canary), run->drained));
  }
  if (const auto next = next_drill(state); next && *next + kGrace <= date_of(state, now)) {
    alarms.push_back(notice::alarm_drill_overdue(*next));
  }
}

}  // namespace clusterd
