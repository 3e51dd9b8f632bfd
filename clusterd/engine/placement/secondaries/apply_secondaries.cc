#include "clusterd/engine/placement/secondaries/apply_secondaries.h"

#include "clusterd/engine/placement/secondaries/plan_secondaries.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/lifecycle/apply_vm.h"
#include "clusterd/engine/vm/lifecycle/observation.h"
#include "clusterd/notices/fault_tolerance.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// Returns the secondary `id` of a VM unless it is void or is taking over, or else nullptr.
const Secondary* find_standing_secondary(const ClusterState& state, const VmId& vm,
                                         const OpId& id) {
  const auto found = state.vms.find(vm);
  const Secondary* secondary = found == state.vms.end() ? nullptr : secondary_of(found->second);
  if (secondary == nullptr || secondary->id != id) return nullptr;
  return secondary->phase == SecondaryPhase::taking_over ? nullptr : secondary;
}

// Returns whether `sender` may report this status in the secondary's phase.
bool is_expected_report(const Secondary& secondary, const NodeBoot& sender, PairStatus status) {
  const bool from_primary =
      sender == secondary.primary && secondary.phase != SecondaryPhase::starting;
  switch (status) {
    case PairStatus::listening:
      return sender == secondary.host && secondary.phase == SecondaryPhase::starting;
    case PairStatus::copying:
      return from_primary && secondary.phase == SecondaryPhase::synchronizing;
    case PairStatus::synchronized:
      return from_primary;
    case PairStatus::failed:
      return from_primary || sender == secondary.host;
    case PairStatus::disconnected:
      break;
  }
  return false;
}

void mark_synchronized(ClusterState& state, const VmId& id, VmState& vm) {
  Secondary& secondary = *vm.fault_tolerance->secondary;
  secondary.phase = SecondaryPhase::synchronized;
  secondary.since = state.time;
  vm.fault_tolerance->problem.reset();
  const Notice done =
      notice::secondary_synchronized(vm.name, node_name(state, secondary.host.node));
  report_result(state, {secondary.id}, TaskOutcome::succeeded, {done});
  record(state, EventKind::fault_tolerance, secondary.host.node, id, done);
}

std::optional<TaskObservation> observe_protection(const ClusterState& state, const Task& task) {
  const Secondary* secondary = find_standing_secondary(state, *task.vm, task.id.entry);
  if (secondary == nullptr || secondary->phase == SecondaryPhase::synchronized) return std::nullopt;
  const VmState& vm = state.vms.at(*task.vm);
  if (secondary->phase == SecondaryPhase::starting) {
    return TaskObservation{{TaskActivity::running, "starting", secondary->host.node},
                           2 * start_timeout(state, vm)};
  }
  return TaskObservation{{TaskActivity::running, "copying", secondary->host.node,
                          secondary->measured.copied, secondary->measured.total},
                         migration_period(state, vm)};
}

std::optional<Notice> cancel_protection(ClusterState& state, const Task& task, CancelCause cause) {
  void_secondary(state, *task.vm,
                 cause == CancelCause::command ? VoidCause::cancelled : VoidCause::failure,
                 notice::secondary_cancelled());
  return std::nullopt;
}

Notice describe_protection(const ClusterState& state, const Task& task, ClusterTime) {
  return describe_secondary(state, state.vms.at(*task.vm));
}

}  // namespace

const TaskType kProtectTask{observe_protection, cancel_protection, describe_protection};

Notice describe_secondary(const ClusterState& state, const VmState& vm) {
  const Secondary& secondary = *secondary_of(vm);
  const std::string node = node_name(state, secondary.host.node);
  const PairMeasurement& measured = secondary.measured;
  switch (secondary.phase) {
    case SecondaryPhase::starting:
      return notice::secondary_starting(vm.name, node);
    case SecondaryPhase::synchronizing:
      return notice::secondary_copying(vm.name, node, measured.copied / (measured.total / 100 + 1));
    case SecondaryPhase::synchronized:
      if (!vm.holders.empty()) return notice::secondary_synchronized(vm.name, node);
      break;
    case SecondaryPhase::taking_over:
      break;
  }
  return notice::takeover_pending(vm.name, node);
}

std::optional<Notice> on(ApplyContext& entry, const AddSecondary& body) {
  ClusterState& state = entry.state;
  if (auto rejection = check_run(entry, body.vm, body.generation)) return rejection;
  if (!is_reporting(state, body.on)) return notice::node_not_synced(node_name(state, body.on.node));
  if (auto blocker = secondary_blocker(state, body.vm)) return blocker;
  if (auto violated = check_secondary_node(state, body.vm, body.on.node)) return violated;
  VmState& vm = state.vms.at(body.vm);
  vm.fault_tolerance->run->paired = true;
  vm.fault_tolerance->secondary = {.id = entry.id,
                                   .host = body.on,
                                   .primary = vm.holders.begin()->first,
                                   .generation = vm.generation,
                                   .driver = state.view.member(body.on.node).incarnation,
                                   .since = state.time};
  open_task(state, TaskKind::protect, vm.name, body.vm);
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const VoidSecondary& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (auto blocker = start_blocker(state)) return blocker;
  if (find_standing_secondary(state, body.vm, body.secondary) == nullptr) {
    return notice::secondary_not_current(vm_name(state, body.vm));
  }
  const VmState& vm = state.vms.at(body.vm);
  if (vm.operation) return notice::operation_in_progress(vm.name);
  void_secondary(state, body.vm, VoidCause::decision, body.reason);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const TakeOver& body) {
  ClusterState& state = entry.state;
  const Secondary* secondary = find_standing_secondary(state, body.vm, body.secondary);
  if (secondary == nullptr) return notice::secondary_not_current(vm_name(state, body.vm));
  if (auto rejection = check_run(entry, body.vm, secondary->generation)) return rejection;
  if (auto blocker = takeover_blocker(state, body.vm)) return blocker;
  VmState& vm = state.vms.at(body.vm);
  const NodeBoot host = secondary->host;
  vm.generation = vm.generation.next();
  vm.holders[host] = ObservedState{};
  vm.operation = new_operation(entry, VmOpKind::migrate_finish, host, vm.next_cause,
                               2 * start_timeout(state, vm));
  vm.operation->migration = MigrationOperation{host, true};
  follow_handover(state, vm);
  if (VmRecovery* recovery = recovery_of(state, body.vm, vm); recovery && !recovery->active) {
    recovery->planned = state.time;
    recovery->to = host.node;
  }
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportPair& body) {
  ClusterState& state = entry.state;
  const auto sender = reporting_host(entry, body.vm);
  if (const auto* rejection = std::get_if<Notice>(&sender)) return *rejection;
  const Secondary* known = find_standing_secondary(state, body.vm, body.secondary);
  if (known == nullptr || !is_expected_report(*known, std::get<NodeBoot>(sender), body.status)) {
    return notice::secondary_not_current(vm_name(state, body.vm));
  }
  if (body.status == PairStatus::failed) {
    void_secondary(state, body.vm, VoidCause::failure,
                   notice::secondary_failed(node_name(state, entry.sender), body.problem));
    return std::nullopt;
  }
  VmState& vm = state.vms.at(body.vm);
  Secondary& secondary = *vm.fault_tolerance->secondary;
  secondary.measured = body.measured;
  secondary.measured_at = state.time;
  if (body.status == PairStatus::listening) {
    const Member* primary = member_of(state, secondary.primary.node);
    secondary.phase = SecondaryPhase::synchronizing;
    secondary.since = state.time;
    secondary.driver = primary == nullptr ? Incarnation{} : primary->incarnation;
    secondary.endpoint = body.endpoint;
  } else if (body.status == PairStatus::synchronized && !synchronized_secondary(vm)) {
    mark_synchronized(state, body.vm, vm);
  }
  return std::nullopt;
}

}  // namespace clusterd
