#include "clusterd/engine/placement/balance/balance_guard.h"

#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/restart_moves.h"
#include "clusterd/notices/reserve.h"

namespace clusterd {
namespace {

BalanceBlocker node_blocker(const ClusterState& state, ClusterTime now) {
  for (const auto& [id, member] : state.view.members()) {
    const bool ready = member.phase == MemberPhase::synced && member.inventory_done;
    if (!ready) return {notice::balance_node_not_ready(node_name(state, id)), {}};
  }
  BalanceBlocker quarantine;
  for (const auto& [id, node] : state.nodes) {
    const std::string name = node_name(state, id);
    if (node.loss) return {notice::balance_node_lost(name), {}};
    if (node.daemon_down_since) return {notice::balance_daemon_down(name), {}};
    if (node.maintenance) return {notice::balance_node_drained(name), {}};
    const auto until = quarantined_until(node, now);
    if (until && (!quarantine.next || until > quarantine.next)) {
      quarantine = {notice::balance_node_quarantined(name), until};
    }
  }
  return quarantine;
}

std::optional<Notice> vm_activity(const ClusterState& state) {
  for (const auto& [id, vm] : state.vms) {
    if (vm.operation || vm.stale_target || vm.restart_requested || vm.migration.requested ||
        moving_from(state, vm)) {
      return notice::balance_vm_busy(vm.name);
    }
  }
  for (const auto& [number, failover] : state.failovers) {
    if (!failover.done) return notice::balance_failover_in_progress();
  }
  return std::nullopt;
}

// Returns whether the event restarts the stabilization window, because it may change which
// migrations are beneficial.
bool restarts_window(const ClusterState& state, const HistoryEvent& event) {
  switch (event.kind) {
    case EventKind::migration_started:
      return event.cause != Cause::balance;
    case EventKind::site:  // a plan test moves no VM, and one that a plan moves has its own events
      return state.feature_level < 4;
    case EventKind::vm_running:  // the preceding start or migration event already counted
    case EventKind::migration_completed:
    case EventKind::guest_agent_up:
    case EventKind::vm_healthy:
    case EventKind::vm_rebooted:
    case EventKind::vm_diagnostics:
    case EventKind::fence_device:
    case EventKind::watchdog:
    case EventKind::backup:
    case EventKind::backup_failed:
      return false;
    case EventKind::cluster_created:
    case EventKind::view_installed:
    case EventKind::node_joined:
    case EventKind::node_lost:
    case EventKind::node_left:
    case EventKind::node_daemon_down:
    case EventKind::node_demoted:
    case EventKind::fence_started:
    case EventKind::fence_failed:
    case EventKind::node_dead:
    case EventKind::power_on:
    case EventKind::vm_starting:
    case EventKind::vm_stopping:
    case EventKind::vm_stopped:
    case EventKind::vm_failed:
    case EventKind::vm_guest_off:
    case EventKind::vm_unexpected:
    case EventKind::vm_duplicate:
    case EventKind::vm_held:
    case EventKind::configuration:
    case EventKind::command:
    case EventKind::alarm:
    case EventKind::failover_done:
    case EventKind::vm_unhealthy:
    case EventKind::migration_failed:
    case EventKind::storage:
    case EventKind::restore_completed:
    case EventKind::restore_failed:
    case EventKind::condition:
    case EventKind::fault_tolerance:
      return true;
  }
  return true;
}

}  // namespace

BalanceBlocker balance_blocker(const ClusterState& state, ClusterTime now) {
  const BalanceSettings& settings = state.config.cluster.balance;
  if (settings.mode == BalanceMode::manual) return {notice::balance_manual(), {}};
  if (auto reason = start_blocker(state)) return {std::move(reason), {}};
  if (auto reason = vm_activity(state)) return {std::move(reason), {}};
  if (BalanceBlocker nodes = node_blocker(state, now); nodes.reason) return nodes;
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    const ClusterTime stable_at = event->second.at + settings.stabilization_window;
    if (stable_at <= now) break;
    if (restarts_window(state, event->second)) return {notice::balance_not_stable(), stable_at};
  }
  return {};
}

std::optional<Notice> vm_balance_blocker(const ClusterState& state, const VmState& vm,
                                         ClusterTime now) {
  if (auto reason = balance_blocker(state, now).reason) return reason;
  if (vm.migration.cooldown_until > now) return notice::balance_cooldown();
  return std::nullopt;
}

ClusterTime cooldown_end(const ClusterState& state) {
  return state.time + state.config.cluster.balance.stabilization_window * kCooldownWindows;
}

}  // namespace clusterd
