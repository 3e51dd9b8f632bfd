#include "clusterd/engine/kernel/drill_schedule.h"

#include <algorithm>

#include "clusterd/engine/kernel/calendar.h"

namespace clusterd {

std::optional<ClusterTime> next_drill(const ClusterState& state) {
  const Duration every = state.config.cluster.drill_every;
  if (every == Duration(0)) return std::nullopt;
  const DrillState& drill = state.drill;
  return std::max(drill.scheduled_since, drill.last ? drill.last->at + every : ClusterTime{});
}

bool is_drill_due(const ClusterState& state, ClusterTime now) {
  const auto next = next_drill(state);
  return next && *next <= date_of(state, now);
}

bool is_abandoned(const DrillRun& run, ClusterTime now) {
  return run.owner == 0 || run.renewed + kDrillLease <= now;
}

bool is_canary(const ClusterState& state, const VmId& vm) {
  return state.drill.run && state.drill.run->canary == vm;
}

}  // namespace clusterd
