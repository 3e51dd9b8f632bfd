#include "clusterd/engine/kernel/node_lifecycle.h"

#include <algorithm>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/failover_records.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/membership.h"
#include "clusterd/notices/requests.h"

namespace clusterd {

bool may_be_in_ring(const ClusterState& state, const NodeBoot& host) {
  const Member* member = member_of(state, host.node);
  const bool without_hello = member != nullptr && member->boot == BootId{};
  return without_hello || in_view(state, host) || state.view.daemon_down.contains(host.node);
}

bool is_absent_and_unconfirmed(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  return member_of(state, id) == nullptr && !state.view.daemon_down.contains(id) &&
         node.boot != BootId{} && !node.dead.contains(node.boot);
}

bool is_undecided(const ClusterState& state, NodeId id) {
  if (!is_suspect(state, id)) return false;
  const NodeState& node = state.nodes.at(id);
  const bool is_present = member_of(state, id) != nullptr || state.view.daemon_down.contains(id);
  return is_present && node.boot != BootId{} && !node.dead.contains(node.boot);
}

FlatSet<NodeId> undecided_satellites(const ClusterState& state) {
  FlatSet<NodeId> undecided;
  for (const auto& [id, satellite] : state.satellites.nodes) {
    if (satellite.suspect && is_undecided(state, id)) undecided.insert(id);
  }
  return undecided;
}

void mark_lost(ClusterState& state, NodeId id, bool cold_start) {
  NodeState& node = state.nodes.at(id);
  Loss loss;
  loss.boot = node.boot;
  loss.since = state.time;
  loss.cold_start = cold_start;
  loss.next_attempt = state.time;
  if (node.fence_requested == node.boot) loss.manual = ManualFence::requested;
  loss.shut_down_cleanly = node.clean_shutdown.has_value();
  if (node.power_watch && node.power_watch->status == Power::on) loss.last_status = Power::on;
  loss.stays_off = (loss.shut_down_cleanly || is_shutting_down(node)) &&
                   loss.last_status != Power::on && loss.manual != ManualFence::requested;
  loss.at = state.position.index;
  node.fence_requested.reset();
  node.loss = loss;
  // R17: this may be the effect of another node's fence. The loss may be over before that has
  // ended.
  for (auto& [other_id, other] : state.nodes) {
    if (other_id == id || !other.loss || loss.shut_down_cleanly) continue;
    const bool is_fenced = other.power && other.power->kind == PowerOpKind::fence;
    if (is_fenced || other.loss->unclear_fence) other.loss->lost_during_fence[id] = loss.at;
  }
  // The fence must not wait for a routine device query to finish.
  if (node.power && node.power->kind == PowerOpKind::power_status) node.power.reset();
  node.clean_shutdown.reset();
  const std::string name = node_name(state, id);
  record(state, EventKind::node_lost, id, std::nullopt,
         cold_start ? notice::node_absent_at_cold_start(name) : notice::node_lost(name));
}

void end_rejoin_wait(ClusterState& state, const FlatSet<NodeId>& nodes) {
  for (const NodeId id : nodes) mark_lost(state, id, false);
  update_authority(state);  // these nodes no longer count as shut down cleanly
  if (const auto planner = coordinator(state)) open_failover(state, nodes, state.time, *planner);
}

void expire_clean_shutdowns(ClusterState& state) {
  FlatSet<NodeId> lost;
  for (const auto& [id, node] : state.nodes) {
    if (!node.clean_shutdown || node.loss || !is_absent_and_unconfirmed(state, id)) continue;
    if (state.time < node.clean_shutdown->deadline) continue;
    if (is_fully_drained(state, id)) continue;
    lost.insert(id);
  }
  if (!lost.empty()) end_rejoin_wait(state, lost);
}

void restart_daemon_wait(const ClusterState& state, NodeState& node) {
  if (!node.daemon_down_since) return;
  node.daemon_down_since = state.time;
  node.daemon_died = false;
  node.settle_until = std::max(node.settle_until, state.time);
}

void restart_startup_wait(ClusterState& state) {
  for (auto& [id, node] : state.nodes) {
    restart_daemon_wait(state, node);
    if (!node.loss || node.loss->manual == ManualFence::requested) continue;
    node.loss->since = state.time;
    node.loss->may_be_booting = true;
    node.loss->last_status = Power::unknown;
    node.loss->next_attempt = state.time;
  }
}

void cancel_power_on(NodeState& node) {
  node.power_on_due.reset();
  if (node.power && node.power->kind == PowerOpKind::power_on) node.power.reset();
}

void end_maintenance(ClusterState& state, NodeId id) {
  state.nodes.at(id).maintenance = false;
  state.nodes.at(id).drained_boot.reset();
  state.nodes.at(id).stopping_boot.reset();
  for (auto& [task_id, task] : state.tasks.open) {
    if (task.kind != TaskKind::drain || task.status->node != id) continue;
    task.result = {TaskOutcome::cancelled, {notice::reply_drain_superseded(task.subject)}};
  }
  for (const auto& [vm_id, vm] : state.vms) {
    if (vm.migration.home == id) state.vms.at(vm_id).migration.next = state.time;
  }
}

void retry_drains(ClusterState& state, std::optional<NodeId> repaired) {
  std::vector<VmId> vms;
  for (const auto& [source, node] : state.nodes) {
    if (!node.maintenance) continue;
    for (const auto& [id, vm] : state.vms.on(source)) {
      const std::vector<NodeId>& targets = vm.migration.failed_targets;
      if (targets.empty()) continue;
      if (!repaired || *repaired == source || std::ranges::count(targets, *repaired) != 0) {
        vms.push_back(id);
      }
    }
  }
  for (const VmId& id : vms) {
    MigrationState& migration = state.vms.at(id).migration;
    migration.next = state.time;
    std::vector<NodeId>& targets = migration.failed_targets;
    std::stable_partition(targets.begin(), targets.end(),
                          [&](NodeId target) { return target == repaired; });
  }
}

// A view may act only if every later view is certain to learn of its actions (R8). A node is
// inactive if it is confirmed dead or was shut down cleanly. The synced members must be:
// - a majority of both the nodes and the votes, or
// - half of the nodes, with all others inactive, and with a majority of the votes or wait_for_all,
// - or fewer than half, with wait_for_all, and all others confirmed dead and outside the ring.
void update_authority(ClusterState& state) {
  bool others_inactive = true;
  bool corosync_may_run = false;  // on a node that is not a synced member
  for (const auto& [id, votes] : state.view.votes) {
    if (synced_voter(state, id) != nullptr) continue;
    const NodeState& node = state.nodes[id];
    // Only `confirm-dead` can mark a node as dead that has never joined.
    const bool dead = node.dead.contains(node.boot);
    if (!dead && !node.clean_shutdown) others_inactive = false;
    if (!dead || state.view.daemon_down.contains(id)) corosync_may_run = true;
  }
  // wait_for_all keeps a rebooted node inquorate only until it meets a Corosync that is already
  // past that wait: on a node where only clusterd was stopped, or in this ring. If the other nodes
  // are a majority, they could then install their older state, so this view must not act.
  const bool others_may_meet = corosync_may_run && !synced_half(state);
  const bool minority_may_act = state.view.wait_for_all && others_inactive && !others_may_meet;
  // Half of the nodes and a quorum device are a majority of the votes. The device may vote for the
  // other half next, which would not know of this view's actions (R8).
  const bool majority =
      synced_vote_majority(state) && (others_inactive || synced_node_majority(state));
  if (!state.is_accepted() || !(majority || minority_may_act)) {
    state.view.authority = Authority::restricted;
  } else if (state.view.authority == Authority::restricted) {
    state.view.authority = Authority::pending;
    demand_durable(state);
  }
}

}  // namespace clusterd
