#include "clusterd/engine/placement/migration/migration_tasks.h"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/placement/scheduler/restart_moves.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/lifecycle/vm_executor.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

// The phases without a live migration. The names are stable (docs/reference/states.md).
constexpr const char* kMoveWaiting = "waiting";
constexpr const char* kMoveStopping = "stopping";
constexpr const char* kMoveStarting = "starting";
// The start is on the source again. Once the guest runs, nothing else in the state shows that.
constexpr const char* kMoveReturning = "returning";

bool has_open_operation(const VmState& vm, VmOpKind kind) {
  return vm.operation && vm.operation->kind == kind;
}

// A request that is pending during a start has been made for the new run.
bool starts_after_move(const VmState& vm) {
  return has_open_operation(vm, VmOpKind::start) && empties_node(vm.operation->cause) &&
         !vm.migration.requested;
}

bool migrates_live(const VmState& vm) {
  return vm.operation && is_migration(vm.operation->kind) && !is_takeover(vm);
}

// ---- requests and moves by restart -------------------------------------------------------------

// Returns the result if the VM cannot complete any move, because it is not to run any more.
std::optional<TaskResult> unwanted_move_result(const ClusterState& state, const Task& task) {
  const auto found = state.vms.find(*task.vm);
  if (found == state.vms.end() || found->second.tombstone) {
    return TaskResult{TaskOutcome::cancelled, {notice::reply_vm_deleted()}};
  }
  const VmState& vm = found->second;
  if (vm.hold) {
    return TaskResult{TaskOutcome::failed, {notice::vm_held(vm.name, hold_reason(state, vm))}};
  }
  if (vm.guest_off) return TaskResult{TaskOutcome::failed, {notice::migration_guest_off(vm.name)}};
  if (should_run(vm)) return std::nullopt;
  return TaskResult{TaskOutcome::cancelled, {notice::reply_migration_superseded(vm.name)}};
}

// Returns the result once a VM that was stopped for its move is active again.
std::optional<TaskResult> restarted_move_result(const ClusterState& state, const Task& task) {
  const VmState& vm = state.vms.at(*task.vm);
  const auto host = active_on(vm);
  if (vm.operation || !host) return std::nullopt;
  const std::string node = node_name(state, host->node);
  const std::optional<NodeId>& wanted = task.status->node;
  if (task.status->phase == kMoveReturning) {
    return TaskResult{TaskOutcome::failed, {notice::migration_returned(vm.name, node)}};
  }
  if (wanted && *wanted != host->node) {
    return TaskResult{TaskOutcome::failed,
                      {notice::migration_missed_target(vm.name, node, node_name(state, *wanted))}};
  }
  return TaskResult{TaskOutcome::succeeded, {notice::migration_restarted(vm.name, node)}};
}

// Compares the VM with the phase that the task had before this entry.
std::optional<TaskResult> awaited_move_result(const ClusterState& state, const Task& task) {
  if (auto result = unwanted_move_result(state, task)) return result;
  if (awaits_moved_start(task)) return restarted_move_result(state, task);
  const VmState& vm = state.vms.at(*task.vm);
  if (has_open_operation(vm, VmOpKind::stop)) return std::nullopt;
  const bool was_stopping = task.status->phase == kMoveStopping;
  if (vm.holders.empty()) {
    if (was_stopping && !ended_with_node(vm.next_cause)) return std::nullopt;
    return TaskResult{TaskOutcome::failed, {notice::migration_guest_ended(vm.name)}};
  }
  std::optional<std::string> node;
  if (const auto host = active_on(vm)) node = node_name(state, host->node);
  if (was_stopping && vm.stops_failed > 0) {
    return TaskResult{TaskOutcome::failed,
                      {notice::reply_migration_failed(vm.name, node, vm.failures.reason)}};
  }
  const auto& request = vm.migration.requested;
  if (!request) {
    return TaskResult{TaskOutcome::cancelled, {notice::reply_migration_cancelled(vm.name, node)}};
  }
  // A command for another member of the affinity group replaces the request.
  if (!task.status->node || task.status->node == request->to) return std::nullopt;
  return TaskResult{TaskOutcome::cancelled,
                    {notice::task_command_replaced(yaml_value(task.kind), vm.name)}};
}

void withdraw_move_request(ClusterState& state, const Task& task) {
  if (!state.vms.contains(*task.vm)) return;
  const auto& request = std::as_const(state).vms.at(*task.vm).migration.requested;
  if (!request || (task.status->node && task.status->node != request->to)) return;
  state.vms.at(*task.vm).migration.requested.reset();
}

std::optional<TaskObservation> observe_awaited_move(const ClusterState& state, const Task& task) {
  if (task.result) return std::nullopt;
  const VmState& vm = state.vms.at(*task.vm);
  TaskStatus status{TaskActivity::running, task.status->phase, task.status->node};
  if (awaits_moved_start(task) || vm.holders.empty()) {
    if (!vm.operation) {
      return TaskObservation{{TaskActivity::queued, kMoveStarting, status.node}, kBlockedTaskLimit};
    }
    // VmState::last_host is the source until the guest runs.
    if (!active_on(vm)) {
      const bool returns = vm.last_host && vm.last_host->node == vm.operation->executor.node;
      status.phase = returns ? kMoveReturning : kMoveStarting;
    }
  } else if (has_open_operation(vm, VmOpKind::stop)) {
    status.phase = kMoveStopping;
  } else {
    status.activity = TaskActivity::queued;
    status.phase = kMoveWaiting;
  }
  return TaskObservation{status, kLongTaskLimit};
}

std::optional<Notice> cancel_awaited_move(ClusterState& state, const Task& task,
                                          CancelCause cause) {
  if (task.status->phase == kMoveWaiting) {
    // settle_migration_tasks() finds that the request is gone.
    state.vms.at(*task.vm).migration.requested.reset();
    return std::nullopt;
  }
  if (cause == CancelCause::command) return notice::migration_restart_begun(task.subject);
  report_result(state, task.id, TaskOutcome::failed, {notice::migration_restarting(task.subject)});
  return std::nullopt;
}

// Returns why a requested migration has not begun, or nullopt if it is about to.
std::optional<Notice> requested_move_delay(const ClusterState& state, const VmId& id,
                                           ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  if (auto blocker = start_blocker(state)) return blocker;
  if (auto unconfirmed = unconfirmed_notice(state, vm)) return unconfirmed;
  if (vm.operation) return notice::operation_in_progress(vm.name);
  if (vm.stale_target) {
    return notice::migration_cleanup_pending(vm.name,
                                             node_name(state, vm.stale_target->executor.node));
  }
  const RelocationPlan planned = plan_relocations(state, now);
  const auto own = std::ranges::find(planned.relocations, id, &Relocation::vm);
  if (own == planned.relocations.end()) return std::nullopt;
  if (const auto* waits = std::get_if<Waits>(&own->result)) return waits->reason;
  if (const auto* none = std::get_if<NoCandidate>(&own->result)) return describe(state, *none);
  return std::nullopt;
}

// ---- all migrations ----------------------------------------------------------------------------

std::optional<TaskObservation> observe_migration(const ClusterState& state, const Task& task) {
  if (awaits_move(task)) return observe_awaited_move(state, task);
  const VmOperation* operation = migration_of(state, task);
  if (operation == nullptr) return std::nullopt;
  TaskStatus status{TaskActivity::running, "copying", operation->executor.node};
  if (operation->kind != VmOpKind::migrate) {
    status.phase = "finishing";
  } else if (operation->migration->cancelled) {
    status.activity = TaskActivity::cancelling;
  }
  // The executor ends the phase at the operation's own deadline.
  return TaskObservation{
      status, std::max(operation->deadline - state.time, Duration(0)) + kTaskCancelLimit};
}

std::optional<Notice> cancel_migration_task(ClusterState& state, const Task& task,
                                            CancelCause cause) {
  if (awaits_move(task)) return cancel_awaited_move(state, task, cause);
  if (migration_of(state, task)->kind != VmOpKind::migrate) {
    return notice::task_is_finishing(task.id.str());
  }
  VmState& vm = state.vms.at(*task.vm);
  vm.operation->migration->cancelled = true;
  vm.migration.requested.reset();
  return std::nullopt;
}

Notice describe_migration(const ClusterState& state, const Task& task, ClusterTime now) {
  if (awaits_move(task)) {
    if (task.status->phase != kMoveWaiting) return notice::migration_restarting(task.subject);
    return notice::migration_waits(task.subject, requested_move_delay(state, *task.vm, now));
  }
  const VmOperation& operation = *migration_of(state, task);
  if (operation.detail) return *operation.detail;
  const std::string target = node_name(state, operation.migration->target.node);
  if (task.result) return notice::migration_cleanup_pending(task.subject, target);
  return notice::task_migration_progress(task.subject, target);
}

}  // namespace

const TaskType kMigrationTask{observe_migration, cancel_migration_task, describe_migration};

bool awaits_move(const Task& task) {
  if (task.kind != TaskKind::migration || !task.status) return false;
  const std::string& phase = task.status->phase;
  return phase == kMoveWaiting || phase == kMoveStopping || awaits_moved_start(task);
}

bool awaits_moved_start(const Task& task) {
  if (task.kind != TaskKind::migration || !task.status) return false;
  return task.status->phase == kMoveStarting || task.status->phase == kMoveReturning;
}

// An adopted task is older than its operation. No other task can belong to that, because no live
// migration begins until the copy of the previous one is gone, which ends the previous task.
const VmOperation* migration_of(const ClusterState& state, const Task& task) {
  if (awaits_move(task)) return nullptr;
  const VmOperation* own = find_open_operation(state, *task.vm, task.id.entry);
  if (own != nullptr || state.feature_level < kMigrationTaskLevel) return own;
  const auto found = state.vms.find(*task.vm);
  if (found == state.vms.end()) return nullptr;
  const VmState& vm = found->second;
  if (migrates_live(vm)) return &*vm.operation;
  const bool has_failed = task.result && task.result->outcome != TaskOutcome::succeeded;
  const bool cleans_up = has_failed && vm.stale_target && vm.stale_target->id > task.id.entry;
  return cleans_up ? &*vm.stale_target : nullptr;
}

TaskId migration_task(const ClusterState& state, const VmId& vm, const OpId& operation) {
  if (state.feature_level >= kMigrationTaskLevel) {
    for (const auto& [id, task] : state.tasks.open) {
      if (task.kind == TaskKind::migration && task.vm == vm && !awaits_move(task)) return id;
    }
  }
  return {operation};
}

bool is_moving_to(const ClusterState& state, const VmState& vm, std::optional<NodeId> to) {
  if (!should_run(vm)) return false;
  const auto is_acceptable = [&](std::optional<NodeId> target) { return !to || to == target; };
  if (vm.operation && is_migration(vm.operation->kind)) {
    const VmOperation& operation = *vm.operation;
    const bool proceeds = operation.kind == VmOpKind::migrate
                              ? !operation.migration->cancelled
                              : operation.kind == VmOpKind::migrate_finish && !is_takeover(vm);
    return proceeds && is_acceptable(operation.migration->target.node);
  }
  if (starts_after_move(vm)) return is_acceptable(vm.operation->executor.node);
  const auto& request = vm.migration.requested;
  if (moving_from(state, vm)) return request ? is_acceptable(request->to) : !to;
  const auto host = active_on(vm);
  return request && host && request->to != host->node && is_acceptable(request->to);
}

std::optional<TaskId> find_move_task(const ClusterState& state, const VmId& vm,
                                     std::optional<NodeId> to) {
  const VmState& known = state.vms.at(vm);
  if (migrates_live(known)) return migration_task(state, vm, known.operation->id);
  for (const auto& [id, task] : state.tasks.open) {
    if (task.vm != vm || !awaits_move(task)) continue;
    if (!to || !task.status->node || task.status->node == to) return id;
  }
  return std::nullopt;
}

TaskId follow_move(ClusterState& state, const VmId& vm, std::optional<NodeId> to) {
  if (const auto joined = find_move_task(state, vm, to)) {
    Task* task = find_open_task(state, *joined);
    if (to && task != nullptr && awaits_move(*task)) task->status->node = to;
    return *joined;
  }
  const VmState& known = std::as_const(state).vms.at(vm);
  const bool was_stopped = known.holders.empty() || starts_after_move(known);
  const TaskId id = open_task(state, TaskKind::migration, known.name, vm);
  Task& task = state.tasks.open.at(id);
  task.status = TaskStatus{TaskActivity::queued, was_stopped ? kMoveStarting : kMoveWaiting, to};
  task.deadline = state.time + kLongTaskLimit;
  return id;
}

void begin_migration_task(ClusterState& state, const VmId& vm, NodeId target) {
  const std::string name = std::as_const(state).vms.at(vm).name;
  bool adopted = false;
  for (auto& [id, task] : state.tasks.open) {
    if (task.vm != vm || !awaits_move(task)) continue;
    const std::optional<NodeId> wanted = task.status->node;
    if (!adopted && (!wanted || *wanted == target)) {
      task.status.reset();  // as for a new task, so that its deadline begins again
      adopted = true;
      continue;
    }
    // A VM that must leave its node does not wait for an unusable target.
    const Notice diverted = notice::migration_diverted(name, node_name(state, target),
                                                       node_name(state, wanted.value_or(target)));
    task.result = TaskResult{TaskOutcome::failed, {diverted}};
  }
  if (!adopted) open_task(state, TaskKind::migration, name, vm);
}

void settle_migration_tasks(ClusterState& state) {
  if (state.feature_level < kMigrationTaskLevel) return;
  for (auto& [id, task] : state.tasks.open) {
    if (task.kind != TaskKind::migration) continue;
    if (!awaits_move(task)) {
      if (task.result || migration_of(state, task) != nullptr) continue;
      const TaskResult lost{TaskOutcome::failed, {notice::migration_guest_ended(task.subject)}};
      task.result = unwanted_move_result(state, task).value_or(lost);
      task.result->outcome = TaskOutcome::failed;
      continue;
    }
    if (!task.result) task.result = awaited_move_result(state, task);
    if (!task.result) continue;
    if (task.result->outcome != TaskOutcome::succeeded) {
      withdraw_move_request(state, task);
    } else if (const auto host = active_on(std::as_const(state).vms.at(*task.vm))) {
      task.status->node = host->node;
    }
  }
}

}  // namespace clusterd
