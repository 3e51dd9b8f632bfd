#include "clusterd/engine/vm/health/repeated_pause.h"

#include <algorithm>

namespace clusterd {

bool is_repeated_pause(const ClusterState& state, VmId vm, DomainState before, DomainState after) {
  static constexpr std::size_t kMaxEventsRead = 1000;
  const bool pause = before == DomainState::running && after == DomainState::paused;
  const bool resume = before == DomainState::paused && after == DomainState::running;
  if (!pause && !resume) return false;
  const auto newest = state.history.rbegin();
  const auto read = static_cast<std::ptrdiff_t>(std::min(state.history.size(), kMaxEventsRead));
  const auto cycles = std::count_if(newest, newest + read, [&](const auto& entry) {
    const HistoryEvent& event = entry.second;
    return event.kind == EventKind::vm_running && event.vm == vm &&
           event.at + std::chrono::hours(1) > state.time;
  });
  return static_cast<std::size_t>(cycles) >= kRecordedPausesPerHour;
}

}  // namespace clusterd
