#include "clusterd/engine/placement/scheduler/plan_vms.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/make_room.h"
#include "clusterd/engine/placement/scheduler/restart_moves.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/health/correlated_failures.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// Returns a holder of the VM whose daemon is able to stop it now.
std::optional<NodeBoot> stopping_holder(const ClusterState& state, const VmState& vm) {
  for (const auto& [host, observed] : vm.holders) {
    const Member* member = synced_member(state, host.node);
    if (member != nullptr && member->boot == host.boot && member->inventory_done) return host;
  }
  return std::nullopt;
}

// A VM that is being stopped delays the stop of its `start_after` dependencies, for at most
// start_after_timeout. A forced stop is not delayed.
void sequence_stops(const ClusterState& state, VmPlan& plan, ClusterTime now) {
  for (const auto& [id, vm] : state.vms.in(VmSet::unconverged)) {
    if (vm.holders.empty() || desired(vm) != DesiredState::stopped) continue;
    if (vm.restraints.plan == PlanGate::evicted) continue;  // it may already run elsewhere (P3)
    const ClusterTime end = vm.eligible_since + state.config.cluster.timers.start_after_timeout;
    const VmDeclaration* declaration = vm_declaration(state, vm);
    if (declaration == nullptr || now >= end) continue;
    const auto* first = effective_value(state.config, *declaration, &VmPolicy::start_after);
    if (first == nullptr || first->empty()) continue;
    for (const std::string& name : *first) plan.stop_after.emplace(name, vm.name);
    keep_earliest(plan.next, end);
  }
  for (const auto& [id, vm] : state.vms.in(VmSet::unconverged)) {
    if (vm.restraints.forced_off) plan.stop_after.erase(vm.name);
  }
}

std::optional<StopVm> plan_stop(const ClusterState& state, const VmId& id, const VmState& vm,
                                const VmPlan& plan, ClusterTime now) {
  const bool restart = vm.restart_requested && desired(vm) == DesiredState::running;
  if (desired(vm) != DesiredState::stopped && !restart) return std::nullopt;
  if (!restart && plan.stop_after.contains(vm.name)) return std::nullopt;
  const auto host = stopping_holder(state, vm);
  if (!host || vm.next_stop > now) return std::nullopt;
  return StopVm{id, vm.generation, *host, restart ? Cause::restart_command : Cause::desired};
}

// Stops a VM that fails its health checks; it is then restarted as after a crash. When many guests
// fail together (correlated_failures.h), only one is restarted at a time. `alone` is set once the
// plan has chosen that VM.
std::optional<StopVm> plan_health_restart(const ClusterState& state, const VmId& id,
                                          const VmState& vm, ClusterTime now,
                                          HealthBlockers& blockers, VmPlan& plan, bool& alone) {
  if (desired(vm) != DesiredState::running) return std::nullopt;
  const auto host = stopping_holder(state, vm);
  if (!host || vm.holders.at(*host).health != Health::unhealthy) return std::nullopt;
  if (!restarts_when_unhealthy(state, vm)) return std::nullopt;
  const HealthBlocker blocker = blockers.of(id, *host);
  if (blocker.next) keep_earliest(plan.next, *blocker.next);
  if (blocker.reason || (blocker.alone && alone) || vm.next_stop > now) return std::nullopt;
  alone = alone || blocker.alone;
  return StopVm{id, vm.generation, *host, Cause::unhealthy};
}

// Stops the VMs that waiting placements preempt, each only once.
void plan_preemptions(const ClusterState& state, ClusterTime now, VmPlan& plan) {
  std::set<VmId> leaving;
  for (const Placement& placement : plan.placements) {
    const auto* waits = std::get_if<Waits>(&placement.result);
    if (waits != nullptr) leaving.insert(waits->preempts.begin(), waits->preempts.end());
  }
  for (const VmId& id : leaving) {
    const VmState& vm = state.vms.at(id);
    const auto host = stopping_holder(state, vm);
    if (vm.operation || vm.next_stop > now || !host) continue;
    plan.intents.push_back(StopVm{id, vm.generation, *host, Cause::preempted});
  }
}

// A node that has just joined accepts no VMs until it has reported its active domains (inventory).
// A start waits this long for it, so that the order in which nodes join does not decide placement.
constexpr Duration kInventoryGrace{10000};

bool is_taking_inventory(const Member& member) {
  return member.phase == MemberPhase::synced && !member.inventory_done;
}

// Returns whether the node is receiving the cluster state, after which it takes its inventory.
bool is_joining(const ClusterState& state, NodeId id, const Member& member) {
  return member.phase == MemberPhase::joining && member.boot != BootId{} &&
         !is_dead(state, {id, member.boot});
}

// Returns the VM's previous node if that node has rebooted and rejoined. The VM then returns there.
// Otherwise, all VMs would start on the spare node after a cluster-wide power failure.
std::optional<NodeId> rebooted_last_node(const ClusterState& state, const VmState& vm) {
  if (!ended_with_node(vm.next_cause) || !vm.last_host) return std::nullopt;
  const NodeId home = vm.last_host->node;
  const Member* member = member_of(state, home);
  if (member == nullptr || member->boot == vm.last_host->boot) return std::nullopt;
  const bool there = member->phase == MemberPhase::synced || is_joining(state, home, *member);
  return there ? std::optional(home) : std::nullopt;
}

// Returns a node that is about to become available and that the start should wait for.
std::optional<NodeId> awaited_node(const ClusterState& state, const StartDemand& wanted) {
  for (const auto& [id, member] : state.view.members()) {
    const bool home = wanted.stay_on == id;
    if (home && is_joining(state, id, member)) return id;
    if ((home || wanted.cause == Cause::desired) && is_taking_inventory(member)) return id;
  }
  return std::nullopt;
}

// The first start of a VM waits for the checks, or the fastest node would receive every new VM. A
// recovery does not wait for them.
std::optional<Notice> check_delay(const ClusterState& state, const VmState& vm, ClusterTime now,
                                  std::optional<ClusterTime>& next) {
  const ClusterTime end = vm.eligible_since + kResourceCheckTimeout;
  if (vm.next_cause != Cause::desired || end <= now) return std::nullopt;
  for (const auto& [id, member] : state.view.members()) {
    if (member.phase != MemberPhase::synced || !is_check_pending(vm, id)) continue;
    if (is_quorum_node(state, id)) continue;
    keep_earliest(next, end);
    return notice::start_waits_for_checks(node_name(state, id));
  }
  return std::nullopt;
}

// Returns whether the VM's rebooted node would lose it only because of the results of its checks.
// Just after a boot, libvirt may be slow and a mount may be late, so these results often improve.
bool lags_in_readiness(const ClusterState& state, const VmState& vm, NodeId home) {
  const Readiness own = readiness_on(vm, home);
  return own != Readiness::different_storage &&
         std::ranges::any_of(state.view.members(), [&](const auto& member) {
           return member.second.phase == MemberPhase::synced &&
                  !is_quorum_node(state, member.first) && readiness_on(vm, member.first) < own;
         });
}

// Returns why the VM should not start yet, or nullopt. Lowers `next` to the end of that delay.
std::optional<Notice> start_delay(const ClusterState& state, const StartDemand& wanted,
                                  const VmState& vm, ClusterTime now,
                                  std::optional<ClusterTime>& next) {
  const FailureRecord& failures = vm.failures;
  if (failures.next_try > now) {
    keep_earliest(next, failures.next_try);
    const std::chrono::seconds left((failures.next_try - now).count() / 1000 + 1);
    return failures.given_up ? notice::start_backoff_exhausted(failures.reason, left)
                             : notice::start_backoff(failures.reason, left);
  }
  if (auto dependency = start_after_blocker(state, wanted.vm, vm.eligible_since, now)) {
    keep_earliest(next, vm.eligible_since + state.config.cluster.timers.start_after_timeout);
    return dependency;
  }
  if (auto checks = check_delay(state, vm, now, next)) return checks;
  if (vm.eligible_since + kInventoryGrace <= now) return std::nullopt;
  const auto awaited = awaited_node(state, wanted);
  const auto home = rebooted_last_node(state, vm);
  if (!awaited && !(home && lags_in_readiness(state, vm, *home))) return std::nullopt;
  keep_earliest(next, vm.eligible_since + kInventoryGrace);
  return awaited ? notice::start_waits_for_inventory(node_name(state, *awaited))
                 : notice::start_waits_for_checks(node_name(state, *home));
}

std::optional<StartDemand> start_demand(const ClusterState& state, const VmId& id,
                                        const VmState& vm, ClusterTime now,
                                        std::optional<ClusterTime>& next) {
  if (!should_run(vm) || !vm.holders.empty() || missing_report(state, id, vm)) return std::nullopt;
  if (disk_blocker(state, id, vm) || secondary_of(vm) != nullptr) return std::nullopt;
  StartDemand wanted;
  wanted.vm = id;
  wanted.cause = vm.next_cause;
  if (const auto holder = vm_storage().keeping_node(state, vm)) {
    wanted.stay_on = holder;
  } else if (vm.migration.requested && vm.migration.requested->to) {
    wanted.stay_on = vm.migration.requested->to;
  } else if (vm.next_cause == Cause::restart_in_place && vm.last_host) {
    wanted.stay_on = vm.last_host->node;
  } else {
    wanted.stay_on = rebooted_last_node(state, vm);
  }
  wanted.wait_reason = start_delay(state, wanted, vm, now, next);
  schedule_retry(vm, now, next);
  return wanted;
}

// Adds a waiting demand for each VM that is being stopped for a move, so that the plan keeps its
// room. Returns these VMs. plan_starts() treats the VM of a lost node as a failover instead.
std::set<VmId> add_stopping_demands(const ClusterState& state, std::vector<StartDemand>& demands) {
  std::set<VmId> stopping;
  for (const auto& [id, vm] : state.vms.in(VmSet::busy)) {
    const auto from = vm.operation ? moving_from(state, vm) : std::nullopt;
    if (!from || is_lost(state, vm.operation->executor)) continue;
    demands.push_back({id, vm.operation->cause,
                       vm.migration.requested ? vm.migration.requested->to : std::nullopt,
                       notice::vm_stopping(vm.name, node_name(state, *from))});
    stopping.insert(id);
  }
  return stopping;
}

StartVm start_on(const ClusterState& state, const Placement& placement, NodeId node) {
  return {placement.vm, state.vms.at(placement.vm).generation,
          NodeBoot{node, state.view.member(node).boot}, placement.cause};
}

// Plans the relocations, and makes room for the VMs that have no node. A start that would have
// taken that room is placed once more, so that it waits only if it fits nowhere else.
void add_relocations(const ClusterState& state, ClusterTime now, Detail detail,
                     std::vector<StartDemand> demands, VmPlan& plan) {
  RelocationPlan relocations = plan_relocations(state, now, plan.placements);
  const auto stops = [](const Relocation& one) { return !one.live && direct_node(one.result); };
  if (plan.placements.empty() && std::ranges::any_of(relocations.relocations, stops)) {
    // A stop must not count on the room of a pending failover, which Detail::omit has skipped.
    plan.placements = plan_starts(state, demands, now, detail);
    if (!plan.placements.empty()) relocations = plan_relocations(state, now, plan.placements);
  }
  if (relocations.next) keep_earliest(plan.next, *relocations.next);
  plan.relocations = std::move(relocations.relocations);
  RoomPlan room = make_room(state, now, plan.placements, plan.relocations);
  if (!room.displaced.empty()) {
    for (StartDemand& demand : demands) demand.kept = std::move(room.displaced[demand.vm]);
    plan.placements = plan_starts(state, demands, now, detail);
    plan.relocations = plan_relocations(state, now, plan.placements).relocations;
    room = make_room(state, now, plan.placements, plan.relocations);
  }
  if (room.next) keep_earliest(plan.next, *room.next);
}

void add_relocation_intents(const ClusterState& state, VmPlan& plan) {
  // A stop waits for the next plan, which knows whether these starts were accepted. A migration
  // need not wait, because `apply` checks its target.
  const bool starts = std::ranges::any_of(
      plan.intents, [](const auto& intent) { return std::holds_alternative<StartVm>(intent); });
  for (const Relocation& relocation : plan.relocations) {
    const auto* chosen = std::get_if<Chosen>(&relocation.result);
    if (chosen == nullptr) continue;
    const Generation generation = state.vms.at(relocation.vm).generation;
    if (relocation.live) {
      const NodeBoot to{chosen->node, state.view.member(chosen->node).boot};
      plan.intents.push_back(MigrateVm{relocation.vm, generation, relocation.from, to,
                                       relocation.cause, relocation.room_for});
    } else if (!starts) {
      const bool commanded = relocation.cause == Cause::migrate_command;
      plan.intents.push_back(StopVm{relocation.vm, generation, relocation.from,
                                    commanded ? Cause::maintenance : relocation.cause});
    }
  }
}

}  // namespace

std::vector<StartVm> queued_starts(const ClusterState& state, const VmPlan& plan) {
  std::vector<StartVm> starts;
  for (const Placement& placement : plan.placements) {
    const auto* waits = std::get_if<Waits>(&placement.result);
    if (waits == nullptr || waits->kind != WaitKind::start_limit) continue;
    starts.push_back(start_on(state, placement, waits->node));
  }
  return starts;
}

bool is_start_due(const ClusterState& state, const VmId& id, ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  std::optional<ClusterTime> next;
  const auto demand = vm.operation ? std::nullopt : start_demand(state, id, vm, now, next);
  return demand && !demand->wait_reason;
}

VmPlan plan_vms(const ClusterState& state, ClusterTime now, Detail detail) {
  VmPlan plan;
  const bool free = may_start(state);
  std::vector<StartDemand> demands;
  HealthBlockers blockers(state, now);
  bool exclusive_planned = false;
  sequence_stops(state, plan, now);
  for (const auto& [id, vm] : state.vms.in(VmSet::unconverged)) {
    if (vm.operation) continue;
    // `next_stop` is when a failed stop or preemption may be retried.
    if (vm.next_stop > now) keep_earliest(plan.next, vm.next_stop);
    auto stop = plan_stop(state, id, vm, plan, now);
    if (!stop) stop = plan_health_restart(state, id, vm, now, blockers, plan, exclusive_planned);
    if (stop && free) plan.intents.push_back(*stop);
    if (auto wanted = start_demand(state, id, vm, now, plan.next))
      demands.push_back(std::move(*wanted));
  }
  const std::set<VmId> stopping = add_stopping_demands(state, demands);
  // Even without demands, capacity may have to be reserved for the VMs of lost nodes.
  const bool lost = std::any_of(state.nodes.begin(), state.nodes.end(),
                                [](const auto& node) { return node.second.loss.has_value(); });
  // A delayed recovery or restart affects the intents too, because repairs must leave its room.
  const bool affects_intents = std::ranges::any_of(demands, [](const StartDemand& one) {
    return !one.wait_reason || one.cause != Cause::desired;
  });
  if (detail == Detail::full ? !demands.empty() || lost : free && affects_intents) {
    plan.placements = plan_starts(state, demands, now, detail);
  }
  for (const auto& [id, node] : state.nodes) {
    if (node.settle_until > now) keep_earliest(plan.next, node.settle_until);
  }
  if (free || detail == Detail::full) add_relocations(state, now, detail, std::move(demands), plan);
  std::erase_if(plan.placements, [&](const Placement& one) { return stopping.contains(one.vm); });
  if (!free) return plan;
  plan_preemptions(state, now, plan);
  for (const Placement& placement : plan.placements) {
    const auto* chosen = std::get_if<Chosen>(&placement.result);
    if (chosen == nullptr) continue;
    plan.intents.push_back(start_on(state, placement, chosen->node));
  }
  add_relocation_intents(state, plan);
  return plan;
}

}  // namespace clusterd
