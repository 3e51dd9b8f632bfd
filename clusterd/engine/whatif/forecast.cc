#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/engine/placement/secondaries/plan_secondaries.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"

#include <algorithm>
#include <map>

#include "clusterd/base/text.h"
#include "clusterd/engine/admin/commands/node_observer.h"
#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/engine/placement/scheduler/make_room.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/placement/scheduler/repair_status.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/disks/disk_state.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/disks.h"
#include "clusterd/notices/mirror_config.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/whatif.h"

namespace clusterd {
namespace {

// Such a relocation yields to starts, and does not result from the drain of a node.
bool is_automatic_repair(Cause cause) {
  return cause == Cause::placement_rule || cause == Cause::evacuation;
}

// A copy of the state in which every planned action succeeds.
class Projection {
 public:
  Projection(const ClusterState& state, ClusterTime now)
      : state_(state), now_(now), untrusted_after_(state.untrusted_after), disarm_(state.disarm) {
    for (const auto& [id, vm] : state.vms) {
      if (const auto node = was_on(vm)) origin_.emplace(id, *node);
    }
  }

  void lose(const FlatSet<NodeId>& nodes, DeathCause cause = DeathCause::operator_confirmation) {
    for (const NodeId& id : nodes) {
      const auto found = state_.nodes.find(id);
      if (found == state_.nodes.end()) continue;
      // If the machine was replaced, both the old and the new boot fail.
      std::set<BootId> boots{found->second.boot};
      if (const Member* member = member_of(state_, id)) boots.insert(member->boot);
      state_.view.remove(id);
      found->second.clean_shutdown.reset();
      for (const BootId& boot : boots) {
        if (boot == BootId{} || is_dead(state_, {id, boot})) continue;
        record_death(state_, kNodeObserver, {id, boot}, cause, notice::death_assumed());
      }
    }
  }

  // The node leaves the ring and is not confirmed dead, so its VMs stay where they are.
  void lose_unconfirmed(NodeId id) {
    const NodeState& node = state_.nodes.at(id);
    unconfirmed_.insert(id);
    state_.view.remove(id);
    if (!node.loss && !is_dead(state_, {id, node.boot})) mark_lost(state_, id, false);
  }

  void lose_quorum(const FlatSet<NodeId>& nodes) {
    for (const NodeId id : nodes) state_.nodes.at(id).facts.no_quorum = true;
  }

  void drain(const FlatSet<NodeId>& nodes) {
    drained_ = nodes;
    drain_rejected_ = drain_blocker(state_, nodes);
    for (const NodeId& id : nodes) {
      const auto found = state_.nodes.find(id);
      if (found != state_.nodes.end()) found->second.maintenance = true;
    }
  }

  void fail_migrations_to(const FlatSet<NodeId>& targets) {
    if (targets.empty()) return;
    for (auto& [id, vm] : state_.vms.edit_all()) {
      vm.migration.failed_targets.assign(targets.begin(), targets.end());
    }
  }

  // Runs until the plan is empty. The limit on rounds keeps a faulty planner from hanging the
  // daemon.
  void run() {
    remove_blockers();
    close_operations();
    constexpr std::size_t kPairChanges = 4;
    const std::size_t max_rounds = (2 + kMaxRoomMigrations + kPairChanges) * state_.vms.size() + 2;
    for (std::size_t round = 0; round < max_rounds; ++round) {
      settle_pairs();
      plan_ = plan_vms(state_, now_);
      // A start on a node that lacks a resource would be tried, but is not expected to succeed.
      for (Placement& one : plan_.placements) {
        if (one.doubtful) one.result = *one.doubtful;
        if (auto held = endless_wait(one)) one.result = NoCandidate{std::move(held), {}};
      }
      // The planner keeps room for the VMs of a lost node, but they start only after its fence.
      std::erase_if(plan_.placements, [&](const Placement& one) { return is_stranded(one.vm); });
      if (!carry_out() && !carry_out_pairs() && !pass_time()) return;
    }
  }

  Forecast result() && {
    Forecast result;
    result.actions = std::move(actions_);
    result.drain_rejected = std::move(drain_rejected_);
    // The room that has not been made by now cannot be promised.
    const auto give_up = [](auto& one) {
      const auto* waits = std::get_if<Waits>(&one.result);
      if (waits != nullptr && waits->kind == WaitKind::room) {
        one.result = NoCandidate{waits->reason, {}};
      }
    };
    std::ranges::for_each(plan_.placements, give_up);
    std::ranges::for_each(plan_.relocations, give_up);
    collect_unplaced(result);
    result.migrations = std::move(migrations_);
    result.violations = report_violations(state_, plan_);
    result.staying = std::move(plan_.relocations);  // only the impossible ones are left
    std::erase_if(result.staying, [](auto& one) { return is_automatic_repair(one.cause); });
    collect_drain_problems(result);
    const Capacity capacity(state_);
    for (const auto& [id, node] : state_.nodes) {
      const NodeCapacity room = capacity.of(id);
      if (room.memory_used > room.memory && member_of(state_, id) != nullptr) {
        result.degraded.push_back(id);
      }
    }
    result.reserve = reserve_of(state_, now_);
    state_.untrusted_after = untrusted_after_;
    state_.disarm = disarm_;
    state_.time = now_;
    result.after = std::move(state_);
    return result;
  }

 private:
  // Returns the node on which the VM is or may be active, or else the node that it had to leave.
  static std::optional<NodeId> was_on(const VmState& vm) {
    if (const auto host = active_on(vm)) return host->node;
    if (!vm.holders.empty()) return vm.holders.begin()->first.node;
    if (vm.next_cause != Cause::desired && vm.last_host) return vm.last_host->node;
    return std::nullopt;
  }

  // Returns the reason if the start waits for a resource that its holder is not going to release.
  [[nodiscard]] std::optional<Notice> endless_wait(const Placement& placement) const {
    const auto* waits = std::get_if<Waits>(&placement.result);
    if (waits == nullptr) return std::nullopt;
    const VmState& vm = state_.vms.at(placement.vm);
    const auto holder = vm_storage().keeping_node(state_, vm);
    if (!holder || *holder == waits->node) return std::nullopt;
    return vm_storage().held_elsewhere(state_, vm, waits->node, VmRun::current);
  }

  [[nodiscard]] bool is_stranded(const VmId& id) const {
    const auto& holders = state_.vms.at(id).holders;
    return std::any_of(holders.begin(), holders.end(), [&](const auto& holder) {
      return unconfirmed_.contains(holder.first.node);
    });
  }

  // These conditions suppress the planner's intents, but do not affect placement.
  void remove_blockers() {
    state_.untrusted_after.reset();
    state_.disarm.reset();
    state_.view.authority = Authority::committed;
    for (auto& [id, vm] : state_.vms.edit_all()) {
      vm.awaiting.clear();
      vm.next_stop = ClusterTime{};
      vm.migration.next = ClusterTime{};
      vm.migration.abandoned.reset();
    }
  }

  // Returns whether the entry was accepted.
  bool deliver(NodeId sender, Incarnation incarnation, Body body) {
    const Message message{state_.position.epoch, incarnation, now_, std::move(body)};
    return !apply(state_, LogEntry{sender, message, {}}).rejection;
  }

  // Completes the operation, unless its executor is no longer a member.
  void close(const VmId& id, const VmOperation& operation) {
    const Member* executor = member_of(state_, operation.executor.node);
    if (executor == nullptr) return;
    VmOperationResult closed;
    closed.op = operation.id;
    closed.vm = id;
    closed.outcome = Outcome::done;
    const bool runs =
        operation.kind == VmOpKind::start || operation.kind == VmOpKind::migrate_finish;
    closed.state = runs ? DomainState::running : DomainState::absent;
    deliver(operation.executor.node, executor->incarnation, closed);
  }

  // Two passes, because a migration has two phases.
  void close_operations() {
    for (int part = 1; part <= 2; ++part) {
      std::map<VmId, VmOperation> open;
      for (const auto& [id, vm] : state_.vms) {
        if (vm.operation) open.emplace(id, *vm.operation);
      }
      for (const auto& [id, operation] : open) close(id, operation);
    }
  }

  // Completes the planned actions. Returns false if there were none.
  bool carry_out() {
    bool done = false;
    for (const Body& intent : plan_.intents) {
      const auto* stop = std::get_if<StopVm>(&intent);
      if (stop != nullptr && carry_out(*stop)) done = true;
    }
    for (const Placement& placement : plan_.placements) {
      if (const auto node = direct_node(placement.result)) {
        start(placement.vm, *node);
        done = true;
      }
    }
    // The relocations were planned without these starts, which may have taken their targets.
    const bool started = !actions_.empty() && done && actions_.back().kind == ActionKind::start;
    for (const Relocation& relocation : plan_.relocations) {
      if (started && is_automatic_repair(relocation.cause)) continue;
      const auto node = direct_node(relocation.result);
      if (!relocation.live || !node) continue;
      if (relocation.room_for) claim_room(state_, state_.vms.at(*relocation.room_for));
      migrate(relocation, *node);
      done = true;
    }
    return done;
  }

  // Removes the void secondaries at once, and ends all delays of the next ones.
  void settle_pairs() {
    settle_secondaries(state_);
    for (const auto& [id, unused] : state_.vms.in(VmSet::fault_tolerant)) {
      VmState& vm = state_.vms.at(id);
      if (vm.stale_target && in_view(state_, vm.stale_target->executor)) vm.stale_target.reset();
      if (!is_replicable(vm)) continue;
      vm.eligible_since = vm.fault_tolerance->next = ClusterTime{};
      vm.fault_tolerance->run->paired = true;
      auto& secondary = vm.fault_tolerance->secondary;
      if (secondary) secondary->phase = std::max(secondary->phase, SecondaryPhase::synchronized);
    }
  }

  // Completes one change of a pair. A takeover is listed as a start. Returns false if there is
  // none.
  bool carry_out_pairs() {
    const auto planner = coordinator(state_);
    std::optional<ClusterTime> next;
    for (const Body& intent : plan_secondaries(state_, plan_, now_, next)) {
      if (const auto* takeover = std::get_if<TakeOver>(&intent)) {
        start(takeover->vm, secondary_of(state_.vms.at(takeover->vm))->host.node);
        return true;
      }
      if (planner && deliver(*planner, state_.view.member(*planner).incarnation, intent))
        return true;
    }
    return false;
  }

  // Bypasses apply(), whose checks take O(VMs) for each start and repeat those of the planner.
  void start(const VmId& id, NodeId node) { arrive(id, node, ActionKind::start); }

  // Returns why the migration is expected to fail. The planner attempts it nevertheless.
  [[nodiscard]] std::optional<Notice> migration_problem(const Relocation& relocation,
                                                        NodeId to) const {
    const VmState& vm = state_.vms.at(relocation.vm);
    for (const auto& [name, disk] : current_disks(state_, relocation.vm)) {
      if (!disk.local) continue;
      return notice::drain_disk_local(vm.name, name, node_name(state_, relocation.from.node));
    }
    if (const DomainFacts* facts = effective_domain(state_, vm)) {
      for (const auto& [key, device] : facts->devices) {
        // An <interface> may have a standby device, which lets QEMU unplug it for the migration.
        if (key.starts_with(kInterfaceKey)) continue;
        for (const Need& need : device.needs) {
          if (need.kind == NeedKind::pci_device)
            return notice::drain_pci_device(vm.name, need.name);
        }
      }
    }
    if (is_qemu_hung(state_, relocation.vm)) {
      return notice::qemu_hung(vm.name, node_name(state_, relocation.from.node));
    }
    if (readiness_on(vm, to) >= Readiness::failed) {
      return notice::drain_target_unready(vm.name, node_name(state_, to),
                                          describe_problems(state_, vm, to));
    }
    // A single failure may have been a cancellation, or the fault of a target that is gone.
    if (vm.migration.failed < 2) return std::nullopt;
    return notice::drain_migrations_failed(vm.name, vm.migration.failed, vm.migration.problem);
  }

  // A VM with `migration: never` remains by the operator's choice, which is no problem.
  void collect_drain_problems(Forecast& result) {
    result.drain_problems = std::move(drain_problems_);
    std::set<VmId> planned;
    for (const Relocation& one : result.staying) {
      planned.insert(one.vm);
      const auto* none = std::get_if<NoCandidate>(&one.result);
      if (none == nullptr || !drained_.contains(one.from.node)) continue;
      if (none->reason == notice::relocation_forbidden()) continue;
      result.drain_problems.push_back(
          notice::remains_no_target(state_.vms.at(one.vm).name, describe(state_, *none)));
    }
    for (const NodeId node : drained_) {
      if (!state_.nodes.contains(node)) continue;
      const auto vms = synced_member(state_, node) != nullptr ? unplanned_vms(state_, node, planned)
                                                              : unconfirmed_vms(state_, node);
      result.drain_problems.insert(result.drain_problems.end(), vms.begin(), vms.end());
      RemainingStorage storage = vm_storage().remaining_on(state_, node);
      for (Notice& vm : storage.needed) {
        result.drain_problems.push_back(std::move(vm));
      }
    }
    const auto leaves = [&](const PlannedAction& step) {
      return step.from && drained_.contains(*step.from);
    };
    if (disarm_ && std::ranges::any_of(result.actions, leaves)) {
      result.drain_problems.push_back(notice::cluster_disarmed(disarm_->reason));
    }
    if (!result.drain_problems.empty()) result.feasible = false;
  }

  void migrate(const Relocation& relocation, NodeId to) {
    if (drained_.contains(relocation.from.node)) {
      if (auto problem = migration_problem(relocation, to)) drain_problems_.push_back(*problem);
    }
    migrations_.push_back({state_.vms.at(relocation.vm).name,
                           node_name(state_, relocation.from.node), node_name(state_, to),
                           relocation.cause});
    arrive(relocation.vm, to, ActionKind::migrate);
  }

  void arrive(const VmId& id, NodeId node, ActionKind kind) {
    VmState& vm = state_.vms.at(id);
    const NodeBoot host{node, state_.view.member(node).boot};
    if (kind == ActionKind::start) vm.definition.cpu.reset();
    vm.generation = vm.generation.next();
    vm.holders = {{host, ObservedState{DomainState::running, false, state_.time}}};
    vm.last_host = host;
    vm.next_cause = Cause::desired;
    vm.restart_requested = false;
    vm.migration = MigrationState{};
    if (kind == ActionKind::start) {
      vm.definition.machine.clear();
      vm.definition.core_flag = CoreFlag::irrelevant;
    }
    note(id, kind, node);
  }

  bool carry_out(const StopVm& stop) {
    const auto planner = coordinator(state_);
    if (!planner) return false;
    const ActionKind kind = stop.cause == Cause::preempted ? ActionKind::preempt : ActionKind::stop;
    deliver(*planner, state_.view.member(*planner).incarnation, stop);
    const auto& operation = state_.vms.at(stop.vm).operation;
    if (!operation) return false;
    close(stop.vm, VmOperation(*operation));
    note(stop.vm, kind, std::nullopt);
    return true;
  }

  // Ends the open fences of nodes that are members again, and advances the time past
  // post_fence_delay. Returns whether anything changed.
  bool pass_time() {
    ClusterTime settled = now_;
    bool fenced = false;
    for (auto& [id, node] : state_.nodes) {
      settled = std::max(settled, node.settle_until);
      const bool fence = node.power && node.power->kind == PowerOpKind::fence;
      if (!fence || member_of(state_, id) == nullptr) continue;
      node.power.reset();
      fenced = true;
    }
    if (settled == now_ && !fenced) return false;
    now_ = settled;
    return true;
  }

  void collect_unplaced(Forecast& result) {
    const Relations relations = relations_of(state_);
    for (Placement& placement : plan_.placements) {
      auto* none = std::get_if<NoCandidate>(&placement.result);
      if (none == nullptr) continue;
      const bool guaranteed = !is_preemptible(state_, relations, placement.vm);
      if (guaranteed) result.feasible = false;
      result.unplaced.push_back({placement.vm, guaranteed, std::move(*none)});
    }
    // The planner omits a VM whose disks block its start (R31).
    for (const auto& [id, vm] : state_.vms) {
      if (!should_run(vm) || is_stranded(id)) continue;
      auto unsafe = vm.holders.empty() ? disk_blocker(state_, id, vm)
                                       : vm_storage().loss(state_, vm, unconfirmed_);
      if (!unsafe) continue;
      const bool guaranteed = !is_preemptible(state_, relations, id);
      if (guaranteed) result.feasible = false;
      result.unplaced.push_back({id, guaranteed, NoCandidate{std::move(unsafe), {}}});
    }
  }

  void note(const VmId& vm, ActionKind kind, std::optional<NodeId> to) {
    const auto from = origin_.find(vm);
    actions_.push_back(
        {vm, kind, from == origin_.end() ? std::nullopt : std::optional(from->second), to});
  }

  ClusterState state_;
  ClusterTime now_;
  std::optional<OpId> untrusted_after_;  // this and `disarm_` are restored in result()
  std::optional<Disarm> disarm_;
  FlatSet<NodeId> unconfirmed_;
  FlatSet<NodeId> drained_;
  std::vector<Notice> drain_problems_;
  VmPlan plan_;
  std::map<VmId, NodeId> origin_;
  std::vector<PlannedAction> actions_;
  std::vector<MigrationReport> migrations_;
  std::optional<Notice> drain_rejected_;
};

}  // namespace

Forecast forecast(const ClusterState& state, const FlatSet<NodeId>& down, ClusterTime now,
                  const FlatSet<NodeId>& drained) {
  Projection projection(state, now);
  projection.lose(down);
  for (const auto& [id, node] : state.nodes) {
    if (node.fence_requested) projection.lose({id});
  }
  projection.drain(drained);
  projection.run();
  return std::move(projection).result();
}

Forecast forecast_failure(const ClusterState& state, const FlatSet<NodeId>& down, ClusterTime now,
                          const FlatSet<NodeId>& drained, bool quorate,
                          const FlatSet<NodeId>& unreachable) {
  FailureOutcome outcome;
  if (!down.empty()) outcome = FailureModel(state, now, quorate).outcome(down);
  const auto confirmed = [&](NodeId id) {
    return !outcome.halted && !outcome.unconfirmed.contains(id);
  };
  // A node that is already lost is unconfirmed for the same reasons as one that fails now.
  const auto stranded = [&](NodeId id) {
    return (down.contains(id) || state.nodes.at(id).loss) && !confirmed(id);
  };
  Projection projection(state, now);
  for (const auto& [id, node] : state.nodes) {
    if (stranded(id)) {
      projection.lose_unconfirmed(id);
    } else if (down.contains(id) || node.fence_requested) {
      // Recorded as a fence, so that it counts against fencing.max_per_hour in the resulting
      // reserve.
      const bool by_device = can_fence_by_device(state, id, std::nullopt);
      projection.lose({id}, by_device ? DeathCause::fenced : DeathCause::operator_confirmation);
    }
  }
  projection.lose_quorum(outcome.without_quorum);
  projection.drain(drained);
  projection.fail_migrations_to(unreachable);
  if (!outcome.halted) projection.run();
  Forecast result = std::move(projection).result();
  result.down = down;
  result.quorate = quorate;
  result.blocked_by = outcome.halted;
  const Relations relations = relations_of(state);
  for (const auto& [id, vm] : state.vms) {
    for (const auto& [host, observed] : vm.holders) {
      if (!should_run(vm) || !stranded(host.node)) continue;
      result.unrecovered[id] = host.node;
      if (!result.blocked_by) result.blocked_by = {outcome.unconfirmed.at(host.node), host.node};
      if (!is_preemptible(state, relations, id)) result.feasible = false;
    }
  }
  if (outcome.halted) {
    result.feasible = false;
    result.violations.clear();  // without a plan, the state of their repair is unknown
  }
  return result;
}

std::variant<FlatSet<NodeId>, Notice> nodes_named(const ClusterState& state,
                                                  const std::set<std::string>& names) {
  FlatSet<NodeId> found;
  std::string unknown;
  for (const std::string& name : names) {
    if (const auto id = node_by_name(state, name)) {
      found.insert(*id);
    } else if (const std::size_t at = name.find('='); at != std::string::npos) {
      const auto domains = failure_domains(state.config, name.substr(0, at));
      const auto domain = domains.find(name.substr(at + 1));
      if (domain == domains.end()) return notice::no_node_with_label(name);
      // A declared node that has never joined has nothing to lose.
      for (const std::string& member : domain->second) {
        if (const auto known = node_by_name(state, member)) found.insert(*known);
      }
    } else {
      add_to_list(unknown, name);
    }
  }
  if (unknown.empty()) return found;
  return unknown_node_notice(state, unknown);
}

ForecastReport report_forecast(const ClusterState& state, const Forecast& forecast) {
  const auto node = [&](const std::optional<NodeId>& id) {
    return id ? node_name(state, *id) : std::string();
  };
  ForecastReport report;
  report.feasible = forecast.feasible;
  report.drain_rejected = forecast.drain_rejected;
  report.drain_problems = forecast.drain_problems;
  report.migrations = forecast.migrations;
  report.violations = forecast.violations;
  for (const PlannedAction& action : forecast.actions) {
    report.actions.push_back(
        {vm_name(state, action.vm), action.kind, node(action.from), node(action.to)});
    if (action.kind == ActionKind::start && action.from && forecast.down.contains(*action.from)) {
      add_nfs_forecasts(state, action.vm, forecast.down, report.nfs_locks);
    }
  }
  for (const Unplaced& unplaced : forecast.unplaced) {
    ForecastReport::Unplaced shown{
        vm_name(state, unplaced.vm), unplaced.guaranteed, unplaced.why.reason, {}};
    for (const Exclusion& exclusion : unplaced.why.excluded) {
      shown.reasons.push_back({node_name(state, exclusion.node), describe(exclusion)});
    }
    report.unplaced.push_back(std::move(shown));
  }
  report.reserve =
      report_reserve(forecast.after, forecast.reserve, forecast.after.time, forecast.quorate);
  if (!forecast.down.empty()) {
    report.power_loss =
        power_loss_gaps(state, {forecast.down}, forecast.after.time, forecast.quorate);
  }
  if (forecast.blocked_by) {
    report.blocked_by = report_limit(state, *forecast.blocked_by, forecast.down);
  }
  for (const auto& [vm, from] : forecast.unrecovered) {
    report.unrecovered.push_back({vm_name(state, vm), node_name(state, from)});
  }
  for (const NodeId& id : forecast.degraded) report.degraded.push_back(node_name(state, id));
  for (const Relocation& relocation : forecast.staying) {
    report.staying.push_back({vm_name(state, relocation.vm), node(relocation.from.node)});
    if (const auto* none = std::get_if<NoCandidate>(&relocation.result)) {
      report.staying.back().reason = describe(state, *none);
    }
  }
  return report;
}

}  // namespace clusterd
