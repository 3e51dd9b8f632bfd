#include "clusterd/engine/cluster/fencing/absent_nodes.h"

#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/failover_records.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/membership.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {
namespace {

// A lost node that is back in the ring is alive or has rebooted. Cancels its fence, unless an
// operator requested it, to give its daemon time to join.
void suspend_fence(ClusterState& state, NodeState& node) {
  const bool fencing = node.power && node.power->kind == PowerOpKind::fence;
  if (!node.loss || node.loss->manual == ManualFence::requested || !fencing) return;
  node.settle_until = state.time + state.config.cluster.timers.post_fence_delay;
  node.power.reset();
}

Notice daemon_down_event(const ClusterState& state, NodeId id, bool was_member) {
  const std::string name = node_name(state, id);
  if (is_satellite(state, id)) {
    return was_member ? notice::satellite_detached(name) : notice::satellite_not_attached_yet(name);
  }
  if (!was_member) return notice::node_daemon_not_started(name);
  const Notice outlook = awaits_watchdog_reset(state, id, state.time)
                             ? notice::daemon_left_for_reset()
                             : daemon_loss_outlook(state, id);
  return state.config.cluster.on_daemon_death == OnDaemonDeath::fence ||
                 announced_fence(state, id, state.time) || daemon_down_fence(state, id, state.time)
             ? notice::node_daemon_died(name, outlook)
             : notice::node_daemon_died_no_fence(name, outlook);
}

}  // namespace

void note_unclean_exit(ClusterState& state, NodeId id) {
  NodeState& node = state.nodes.at(id);
  if (drill_fence_of(state, node, node.boot) != nullptr) return;
  const bool before = quarantined_until(node, state.time).has_value();
  std::erase_if(node.unclean_exits,
                [&](ClusterTime at) { return at + kUncleanWindow <= state.time; });
  node.unclean_exits.push_back(state.time);
  if (node.unclean_exits.size() > kUncleanExits) {
    node.unclean_exits.erase(node.unclean_exits.begin());
  }
  if (before || !quarantined_until(node, state.time)) return;
  record(state, EventKind::alarm, id, std::nullopt,
         notice::node_entered_quarantine(node_name(state, id), kUncleanExits));
}

FlatSet<NodeId> classify_absent_nodes(ClusterState& state, const ActiveView& before,
                                      bool cold_start) {
  FlatSet<NodeId> lost;
  for (auto& [id, node] : state.nodes) {
    const bool was_member = before.find(id) != nullptr;
    const bool daemon_down = state.view.daemon_down.contains(id);
    node.daemon_died = daemon_down && !cold_start && (node.daemon_died || was_member);
    if (!daemon_down) {
      node.daemon_down_since.reset();
      node.census.reset();
    } else if (!node.daemon_down_since) {
      node.daemon_down_since = state.time;
      node.power_watch.reset();
      suspend_fence(state, node);
    }
    if (daemon_down && !before.daemon_down.contains(id) && !node.clean_shutdown) {
      record(state, EventKind::node_daemon_down, id, std::nullopt,
             daemon_down_event(state, id, was_member));
    }
    const bool absent = member_of(state, id) == nullptr && !daemon_down;
    const bool has_failed = absent || (daemon_down && !node.clean_shutdown);
    if (has_failed && node.boot != BootId{}) node.expected_until.reset();
    // A request to fence a node that is already dead is obsolete.
    if (absent && !is_absent_and_unconfirmed(state, id)) node.fence_requested.reset();
    if (node.loss || !is_absent_and_unconfirmed(state, id)) continue;
    const bool waits = node.clean_shutdown && node.clean_shutdown->boot == node.boot &&
                       (state.time < node.clean_shutdown->deadline || is_fully_drained(state, id));
    if (waits) continue;
    // The voters notice only after a cold start which satellites are missing.
    const bool may_be_booting =
        cold_start || (is_satellite(state, id) && state.satellites.nodes.at(id).may_be_booting);
    mark_lost(state, id, may_be_booting);
    if (!may_be_booting) note_unclean_exit(state, id);
    lost.insert(id);
  }
  return lost;
}

void remove_satellites(ClusterState& state, const FlatSet<NodeId>& satellites) {
  const ActiveView before = state.view;
  for (const NodeId id : satellites) state.view.remove(id);
  const FlatSet<NodeId> lost = classify_absent_nodes(state, before, /*cold_start=*/false);
  if (const auto planner = coordinator(state)) open_failover(state, lost, state.time, *planner);
}

}  // namespace clusterd
