#include "clusterd/engine/cluster/fencing/daemon_down.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/stuck_start.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

// A fence helps only if the fault is local to this node. If the daemon fails on several nodes,
// fencing them one after another would destroy the quorum.
std::optional<Notice> daemon_down_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr || declaration->fencing.empty()) {
    return notice::daemon_down_no_fence_device();
  }
  for (const auto& [other, votes] : state.view.votes) {
    if (other == id || synced_member(state, other) != nullptr) continue;
    return notice::daemon_down_on_other_node(node_name(state, other));
  }
  if (!state.is_armed()) return disarm_notice(state);
  return fence_blocker(state, now);
}

}  // namespace

std::optional<PendingFence> daemon_down_fence(const ClusterState& state, NodeId id,
                                              ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  if (node.daemon_down_since) {
    auto stuck = stuck_start_fence(state, id, now);
    if (stuck && !stuck->blocked_by) return stuck;
  }
  const bool enabled = state.config.cluster.on_daemon_death == OnDaemonDeath::fence;
  // A clean shutdown or a drain means that an operator is working on the node.
  if (!enabled || !node.daemon_down_since || node.clean_shutdown || node.maintenance) return {};
  const bool helps = std::ranges::any_of(state.vms.on(id), [&](const auto& vm) {
    return vm.second.holders.contains({id, node.boot}) && should_run(vm.second);
  });
  if (!helps) return {};
  return PendingFence{*node.daemon_down_since + state.config.cluster.timers.rejoin_timeout,
                      daemon_down_blocker(state, id, now)};
}

Notice describe_daemon_down(const ClusterState& state, NodeId id, ClusterTime now) {
  Notice outlook = daemon_loss_outlook(state, id);
  const auto fence = daemon_down_fence(state, id, now);
  if (!fence) return outlook;
  if (fence->blocked_by) return notice::daemon_down_fence_blocked(outlook, *fence->blocked_by);
  const Duration remaining = std::max(fence->due - now, Duration(0));
  return notice::daemon_down_fence_due(outlook, std::chrono::ceil<std::chrono::seconds>(remaining));
}

}  // namespace clusterd
