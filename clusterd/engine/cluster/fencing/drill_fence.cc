#include "clusterd/engine/cluster/fencing/drill_fence.h"

#include <algorithm>

#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/model/cluster/watchdog_timing.h"

namespace clusterd {

const DrillFence* drill_fence_of(const ClusterState& state, const NodeState& node,
                                 const BootId& boot) {
  // A boot that survives its test may fail in earnest later.
  constexpr Duration kLongestFence = std::chrono::minutes(10);
  const auto& fence = node.drill_fence;
  if (!fence || fence->boot != boot) return nullptr;
  const Duration wait = node.watchdog ? watchdog_expiry_wait(state, *node.watchdog) : Duration(0);
  return state.time < fence->at + wait + kLongestFence ? &*fence : nullptr;
}

bool awaits_drill_fence(const ClusterState& state, const NodeState& node, ClusterTime now) {
  const DrillFence* fence = drill_fence_of(state, node, node.boot);
  if (fence == nullptr || node.dead.contains(node.boot)) return false;
  return fence->level.empty() || node.fence_requested || node.loss || now < node.settle_until;
}

std::optional<ClusterTime> end_of_watchdog_test(const ClusterState& state, const NodeState& node) {
  constexpr Duration kConfirmation{10'000};  // for the reports of the members
  const DrillFence* fence = drill_fence_of(state, node, node.boot);
  if (fence == nullptr || !fence->level.empty() || !node.watchdog) return std::nullopt;
  const WatchdogStatus& watchdog = *node.watchdog;
  if (node.loss) {
    return std::max(fence->at + watchdog_expiry_wait(state, watchdog), node.loss->since) +
           kConfirmation;
  }
  // The wait counts from the last ping, which may precede the request by one interval.
  return fence->at + (shortest_wait(watchdog.lease, watchdog.timeout) -
                      ping_interval(watchdog.lease) - Duration(1000));
}

}  // namespace clusterd
