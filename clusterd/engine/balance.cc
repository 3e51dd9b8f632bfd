#include "clusterd/engine/balance.h"

#include <algorithm>

#include "clusterd/engine/planner.h"
#include "clusterd/engine/queries.h"
#include "clusterd/engine/rebalance.h"

namespace clusterd {
namespace {

// What goes on with the hosts; no reason: they are all well.
BalanceBrake unrest_of_hosts(const ClusterState& state, ClusterTime now) {
  for (const auto& [id, member] : state.view.members) {
    const bool ready = member.phase == MemberPhase::synced && member.inventory_done;
    if (!ready) return {node_name(state, id) + " is not ready yet", {}};
  }
  BalanceBrake quarantine;
  for (const auto& [id, node] : state.nodes) {
    const std::string name = node_name(state, id);
    if (node.loss) return {name + " is lost and not yet proven dead", {}};
    if (node.unmanaged_since) return {name + " is alive without its daemon", {}};
    if (node.maintenance) return {name + " is drained", {}};
    const auto until = quarantined_until(node, now);
    if (until && (!quarantine.next || until > quarantine.next)) {
      quarantine = {name + " is in quarantine", until};
    }
  }
  return quarantine;
}

std::string unrest_of_vms(const ClusterState& state) {
  for (const auto& [id, vm] : state.vms) {
    if (vm.operation || vm.leftover || vm.restart_ordered || vm.moving.ordered) {
      return vm.name + " is being started, stopped or moved";
    }
  }
  const bool over = std::all_of(state.failovers.begin(), state.failovers.end(),
                                [](const auto& failover) { return failover.second.done; });
  return over ? "" : "a failover is not over";
}

// It may change what pays.
bool disturbs(const HistoryEvent& event) {
  switch (event.kind) {
    case EventKind::vm_moving:
      return event.cause != Cause::balance;
    case EventKind::vm_running:  // it was told before that it starts, or moves
    case EventKind::vm_moved:
    case EventKind::agent_answers:
    case EventKind::vm_healthy:
    case EventKind::vm_rebooted:
    case EventKind::vm_evidence:
    case EventKind::fence_device:
    case EventKind::watchdog:
      return false;
    case EventKind::founded:
    case EventKind::activated:
    case EventKind::node_joined:
    case EventKind::node_lost:
    case EventKind::node_left:
    case EventKind::node_unmanaged:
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
    case EventKind::order:
    case EventKind::alarm:
    case EventKind::failover_done:
    case EventKind::vm_unhealthy:
    case EventKind::vm_not_moved:
    case EventKind::storage:
      return true;
  }
  return true;
}

// Somebody is to start, stop or move, or has a place where he cannot go yet: it must stay free.
bool others_go_first(const VmPlan& plan) {
  const auto waits = [](const auto& one) { return std::holds_alternative<Waits>(one.result); };
  return !plan.intents.empty() ||
         std::any_of(plan.placements.begin(), plan.placements.end(), waits) ||
         std::any_of(plan.moves.begin(), plan.moves.end(), waits);
}

}  // namespace

BalanceBrake balance_brake(const ClusterState& state, ClusterTime now) {
  const BalanceSettings& settings = state.config.cluster.balance;
  if (settings.mode == BalanceMode::advice) return {"nobody balances (cluster.balance)", {}};
  std::string reason = start_brake(state);
  if (reason.empty()) reason = unrest_of_vms(state);
  if (!reason.empty()) return {std::move(reason), {}};
  if (BalanceBrake hosts = unrest_of_hosts(state, now); !hosts.reason.empty()) return hosts;
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    const ClusterTime calm = event->second.at + settings.hold;
    if (calm <= now) break;
    if (disturbs(event->second)) return {"the cluster has changed within its hold", calm};
  }
  return {};
}

std::string balance_refusal(const ClusterState& state, const VmState& vm, ClusterTime now) {
  std::string reason = balance_brake(state, now).reason;
  return reason.empty() && vm.moving.rests_until > now ? "it was moved lately" : reason;
}

std::optional<MigrateVm> next_balance_move(const ClusterState& state, ClusterTime now) {
  if (others_go_first(plan_vms(state, now))) return std::nullopt;
  RebalanceRules rules;
  rules.most_moves = 1;
  rules.unattended = true;
  // The main loop must never be late: some 20 ms a proof, at most.
  rules.most_proofs = 16;
  rules.effort.all_steps = 4'000'000;
  rules.effort.beyond = 0;
  rules.effort.remedy_steps = 0;
  const Rebalance found = rebalance(state, now, rules);
  if (found.moves.empty()) return std::nullopt;
  const MoveVm& move = found.moves.front().move;
  const VmState& vm = state.vms.at(move.vm);
  const Host to{move.to, state.view.members.at(move.to).boot};
  return MigrateVm{move.vm, vm.generation, vm.holders.begin()->first, to, Cause::balance};
}

ClusterTime end_of_rest(const ClusterState& state) {
  return state.time + state.config.cluster.balance.hold * kHoldsOfRest;
}

}  // namespace clusterd
