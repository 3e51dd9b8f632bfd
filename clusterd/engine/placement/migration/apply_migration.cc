#include "clusterd/engine/placement/migration/apply_migration.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/engine/placement/balance/balance_guard.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/engine/placement/scheduler/make_room.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/constraints/cpu_features.h"
#include "clusterd/engine/vm/constraints/run_failures.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/disks/change_records.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/lifecycle/apply_vm.h"
#include "clusterd/engine/vm/lifecycle/observation.h"
#include "clusterd/engine/vm/lifecycle/restart_policy.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/fault_tolerance.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/room.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

std::optional<Notice> check_migration(const ApplyContext& entry, const MigrateVm& body) {
  const ClusterState& state = entry.state;
  if (auto rejection = check_run(entry, body.vm, body.generation)) return rejection;
  const VmState& vm = state.vms.at(body.vm);
  const auto holder = vm.holders.find(body.from);
  if (holder == vm.holders.end() || vm.holders.size() != 1) {
    return notice::migration_source_not_sole_holder(vm.name, node_name(state, body.from.node));
  }
  if (holder->second.state != DomainState::running) {
    return notice::migration_guest_not_running(vm.name);
  }
  if (is_migrating_out(vm)) return notice::migration_external_in_progress(vm.name);
  if (auto pinned = overlay_blocker(state, body.vm)) return pinned;
  if (vm.stale_target) {
    return notice::migration_cleanup_pending(vm.name,
                                             node_name(state, vm.stale_target->executor.node));
  }
  if (body.room_for && !state.vms.contains(*body.room_for)) {
    return notice::unknown_vm(body.room_for->str());
  }
  if (body.cause == Cause::balance) {
    if (auto blocker = vm_balance_blocker(state, vm, state.time)) return blocker;
  }
  for (const NodeBoot& host : {body.from, body.to}) {
    const Member* member = synced_member(state, host.node);
    if (member == nullptr || member->boot != host.boot) {
      return notice::node_not_synced(node_name(state, host.node));
    }
    if (!member->inventory_done) return notice::inventory_incomplete(node_name(state, host.node));
  }
  if (auto blocker = vm_storage().migration_guard(state, vm, body.to.node)) return blocker;
  // Check the hard placement constraints again: the state may have changed since the plan (S4).
  const auto violated = check_destination(state, body.vm, body.to.node, state.time, body.cause);
  return violated ? std::optional(describe(state, *violated)) : std::nullopt;
}

// Returns the second phase of a migration, which its target executes.
VmOperation second_phase(const ClusterState& state, const VmState& vm, VmOpKind kind) {
  VmOperation operation = *vm.operation;
  operation.kind = kind;
  operation.executor = operation.migration->target;
  const Member* member = member_of(state, operation.executor.node);
  operation.executor_incarnation = member == nullptr ? Incarnation{} : member->incarnation;
  operation.deadline = state.time + start_timeout(state, vm) * 2;
  operation.unknown = false;
  operation.detail.reset();
  return operation;
}

// When libvirt drops an incoming copy, the hook cannot distinguish it from a domain that has left,
// and writes a departure record (core/hold.h). If the VM was last recovered from `target`, that
// record would hold the VM (see was_lost_with), so the link to that failover is removed.
void ignore_departures_from(const ClusterState& state, VmId id, VmState& vm, NodeId target) {
  if (was_lost_with(state, id, vm, target)) vm.failover = 0;
}

// Records how the migration `operation` has ended, in the history and in its task.
void record_migration(ClusterState& state, const OpId& operation, TaskOutcome outcome, NodeId node,
                      const VmId& vm, Notice result) {
  report_result(state, migration_task(state, vm, operation), outcome, {result});
  const bool succeeded = outcome == TaskOutcome::succeeded;
  record(state, succeeded ? EventKind::migration_completed : EventKind::migration_failed, node, vm,
         std::move(result));
}

// Ends a migration whose guest is still on the source. The copy on the target can never be resumed,
// so the target ceases to be a holder and the VM is free for other operations.
void stay_on_source(ClusterState& state, const VmOperationResult& body, VmState& vm,
                    const NodeBoot& source) {
  observe_domain_state(state, body.vm, vm, source, body.state);
  const Timers& timers = state.config.cluster.timers;
  MigrationState& migration = vm.migration;
  migration.problem = result_reason(body).value_or(notice::migration_error_unknown());
  migration.next =
      state.time + backoff(timers.destroy_timeout, timers.restart_backoff_max, ++migration.failed);
  migration.requested.reset();
  const bool cancelled = vm.operation->migration->cancelled || !should_run(vm);
  if (body.outpaced && !cancelled && state.feature_level >= kCopyProgressLevel) {
    migration.abandoned = vm.operation->cause;
  }
  const TaskOutcome outcome = cancelled ? TaskOutcome::cancelled : TaskOutcome::failed;
  record_migration(
      state, body.op, outcome, source.node, body.vm,
      notice::migration_failed(vm.name, node_name(state, source.node), migration.problem));
  const NodeBoot target = vm.operation->migration->target;
  // After a cancellation, no target counts as an alternative that may be tried without delay.
  std::erase_if(migration.failed_targets, [&](NodeId node) {
    return cancelled || node == target.node || !state.nodes.contains(node);
  });
  if (!cancelled) migration.failed_targets.push_back(target.node);
  // The QEMU of a target that has died meanwhile is not to blame.
  if (!cancelled && body.start_error == StartError::unrecognized && vm.holders.contains(target)) {
    record_failed_receipt(state, body.vm, target.node, body.detail);
  }
  ignore_departures_from(state, body.vm, vm, target.node);
  if (vm.holders.erase(target) != 0) {
    vm.stale_target = second_phase(state, vm, VmOpKind::migrate_cleanup);
  }
  vm.operation.reset();
}

// Removes the source as a holder, because no domain remains there. The target continues with
// `next`.
void leave_source(ClusterState& state, VmId id, VmState& vm, const NodeBoot& source,
                  VmOpKind next) {
  vm.last_host = source;
  vm.next_cause = Cause::node_lost;  // in case the copy is never resumed
  const auto copy = vm.holders.find(vm.operation->migration->target);
  if (copy == vm.holders.end()) {
    vm.operation.reset();
  } else {
    // Checks that have passed on the source are expected to pass on the target.
    copy->second = vm.holders.at(source);
    copy->second.state = DomainState::absent;
    copy->second.agent = false;
    vm.generation = vm.generation.next();  // invalidates earlier queries (R7)
    vm.operation = second_phase(state, vm, next);
    if (next == VmOpKind::migrate_finish) follow_handover(state, vm);
  }
  release_holder(state, id, source);
}

void close_transfer(ClusterState& state, const VmOperationResult& body, VmState& vm,
                    const NodeBoot& source) {
  if (body.state != DomainState::absent) return stay_on_source(state, body, vm, source);
  const bool departed = vm.hold && vm.hold->source == source.node;
  // However a primary has ended, its secondary has all that a client has seen (F1).
  const bool continues = synchronized_secondary(vm) && body.cause != StopCause::guest_shutdown;
  const bool copied = (is_replicable(vm) ? continues : body.outcome == Outcome::done) && !departed;
  if (!copied && body.cause == StopCause::guest_shutdown) {
    on_guest_shutdown(state, body.vm, vm, source.node, notice::migration_guest_off(vm.name));
  } else if (!copied && !vm.hold) {
    record_migration(state, body.op, TaskOutcome::failed, source.node, body.vm,
                     notice::migration_lost_guest(vm.name, result_reason(body)));
  }
  keep_change_record(state, vm, VmOpKind::migrate, copied ? body.changed_blocks : ChangeRecord());
  leave_source(state, body.vm, vm, source,
               copied ? VmOpKind::migrate_finish : VmOpKind::migrate_cleanup);
}

// Ends a takeover that no migration has preceded.
void close_takeover(ClusterState& state, const VmOperationResult& body, VmState& vm,
                    const NodeBoot& host) {
  const std::string node = node_name(state, host.node);
  vm.operation.reset();
  if (body.state == DomainState::absent) {
    record(state, EventKind::vm_failed, host.node, body.vm,
           notice::takeover_failed(vm.name, node, result_reason(body)));
    return release_holder(state, body.vm, host);
  }
  observe_domain_state(state, body.vm, vm, host, body.state);
  record(state, EventKind::fault_tolerance, host.node, body.vm,
         notice::takeover_completed(vm.name, node));
}

void close_finish(ClusterState& state, const VmOperationResult& body, VmState& vm,
                  const NodeBoot& target) {
  if (is_takeover(vm)) return close_takeover(state, body, vm, target);
  const VmOperation operation = *std::exchange(vm.operation, std::nullopt);
  if (body.state == DomainState::absent) {
    if (!vm.hold) {
      record_migration(state, body.op, TaskOutcome::failed, target.node, body.vm,
                       notice::migration_lost_guest(vm.name, result_reason(body)));
    }
    release_holder(state, body.vm, target);
    return;
  }
  record_received_vm(state, body.vm, vm, target.node);
  vm.migration = {.home = vm.migration.home, .cooldown_until = vm.migration.cooldown_until};
  std::optional<std::string> source;
  if (vm.last_host) {
    source = node_name(state, vm.last_host->node);
    if (operation.cause == Cause::maintenance && !vm.migration.home) {
      vm.migration.home = vm.last_host->node;
    }
  }
  // A failback after an evacuation would move the VM back and forth with the condition.
  if (operation.cause == Cause::migrate_command || operation.cause == Cause::balance ||
      operation.cause == Cause::evacuation) {
    vm.migration.home.reset();
  }
  observe_domain_state(state, body.vm, vm, target, body.state);
  record_migration(state, body.op, TaskOutcome::succeeded, target.node, body.vm,
                   notice::migration_completed(vm.name, source, node_name(state, target.node),
                                               state.time - operation.since));
}

// Ends the cleanup on the target of a migration whose source no longer has the guest.
void close_cleanup(ClusterState& state, const VmOperationResult& body, VmState& vm,
                   const NodeBoot& target) {
  if (body.state != DomainState::absent) return mark_unknown(*vm.operation, body);
  vm.operation.reset();
  release_holder(state, body.vm, target);
}

void close_stale_target(ClusterState& state, const VmOperationResult& body, VmState& vm) {
  if (body.outcome != Outcome::unknown && body.state == DomainState::absent) {
    forget_stale_target(state, body.vm, vm);
  } else {
    mark_unknown(*vm.stale_target, body);
  }
}

void close_phase(ClusterState& state, const VmOperationResult& body, VmState& vm) {
  if (body.outcome == Outcome::unknown) return mark_unknown(*vm.operation, body);
  const NodeBoot host = vm.operation->executor;
  const VmOpKind kind = vm.operation->kind;
  vm.awaiting.erase(host.node);
  // A discarded copy has never run, so a departure record on its node is about an earlier run.
  if (kind == VmOpKind::migrate_cleanup) return close_cleanup(state, body, vm, host);
  if (body.state == DomainState::absent) {
    // The functions below check `vm.hold` instead of the return value.
    std::ignore = hold_if_departed(state, body.vm, vm, host, body.external, StopCause::none);
  }
  if (kind == VmOpKind::migrate) return close_transfer(state, body, vm, host);
  close_finish(state, body, vm, host);
}

// Counts the migration for the VM that waits for it, and returns its notice for the history.
Notice record_room_migration(ClusterState& state, const MigrateVm& body) {
  VmState& waiting = state.vms.at(*body.room_for);
  claim_room(state, waiting);
  VmRecovery* recovery = recovery_of(state, *body.room_for, waiting);
  if (recovery != nullptr && !recovery->active) ++recovery->migrations;
  return notice::room_migration_started(state.vms.at(body.vm).name,
                                        node_name(state, body.from.node),
                                        node_name(state, body.to.node), waiting.name);
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const MigrateVm& body) {
  if (auto rejection = check_migration(entry, body)) return rejection;
  ClusterState& state = entry.state;
  VmState& vm = state.vms.at(body.vm);
  vm.generation = vm.generation.next();
  record_running_cpu(state, vm, body.from.node);
  vm.holders[body.to] = ObservedState{};
  vm_storage().claim(state, vm, body.to.node);
  ignore_departures_from(state, body.vm, vm, body.to.node);
  vm.operation = new_operation(
      entry, VmOpKind::migrate, body.from, body.cause,
      vm_storage().timeout(state, vm) + migration_period(state, vm) + start_timeout(state, vm));
  vm.operation->migration = MigrationOperation{body.to};
  follow_handover(state, vm);
  begin_migration_task(state, body.vm, body.to.node);
  const bool balances = body.cause == Cause::balance;
  if (balances) vm.migration.cooldown_until = cooldown_end(state);
  const auto& started = balances                          ? notice::balance_migration_started
                        : body.cause == Cause::evacuation ? notice::evacuation_started
                                                          : notice::migration_started;
  HistoryEvent& event = record(state, EventKind::migration_started, body.from.node, body.vm,
                               body.room_for ? record_room_migration(state, body)
                                             : started(vm.name, node_name(state, body.from.node),
                                                       node_name(state, body.to.node)));
  event.cause = body.cause;
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const AdmitVm& body) {
  const auto found = entry.state.vms.find(body.vm);
  if (found == entry.state.vms.end()) return notice::unknown_vm(body.vm.str());
  auto& operation = found->second.operation;
  if (!operation || operation->id != body.op) return notice::operation_not_open();
  const auto host = sending_member(entry);
  if (!host || operation->kind != VmOpKind::migrate || !migrates_to(*operation, *host)) {
    return notice::sender_not_migration_target(found->second.name);
  }
  operation->migration->admitted = true;
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ExtendMigration& body) {
  ClusterState& state = entry.state;
  if (auto rejection = upgrade_blocker(state, kCopyProgressLevel)) return rejection;
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return notice::unknown_vm(body.vm.str());
  auto& operation = found->second.operation;
  if (!operation || operation->id != body.op || operation->kind != VmOpKind::migrate ||
      sending_member(entry) != operation->executor) {
    return notice::operation_not_open();
  }
  auto& first = operation->migration->first_deadline;
  first = first.value_or(operation->deadline);
  operation->deadline = std::max(operation->deadline, state.time + kMigrationPeriod);
  Task* task = find_open_task(state, migration_task(state, body.vm, body.op));
  if (task != nullptr && task->deadline && !operation->migration->cancelled) {
    task->deadline = operation->deadline + kTaskCancelLimit;
  }
  return std::nullopt;
}

bool is_migration_result(const ClusterState& state, const VmOperationResult& result) {
  const VmOperation* operation = operation_of(state, result);
  return operation != nullptr && is_migration(operation->kind);
}

std::optional<Notice> on_migration_result(ApplyContext& entry, const VmOperationResult& body) {
  if (auto rejection = check_result(entry, body)) return rejection;
  VmState& vm = entry.state.vms.at(body.vm);
  if (vm.stale_target && vm.stale_target->id == body.op) {
    close_stale_target(entry.state, body, vm);
  } else {
    close_phase(entry.state, body, vm);
  }
  return std::nullopt;
}

void forget_stale_target(ClusterState& state, VmId id, VmState& vm) {
  vm.stale_target.reset();
  erase_unused_tombstone(state, id);
}

bool abort_migration(ClusterState& state, VmId id, VmState& vm, const NodeBoot& dead) {
  if (!vm.operation || !takes_part(*vm.operation, dead)) return false;
  switch (vm.operation->kind) {
    case VmOpKind::start:
    case VmOpKind::stop:
    case VmOpKind::restore:
    case VmOpKind::restore_finish:
    case VmOpKind::restore_cleanup:
    case VmOpKind::snapshot:
    case VmOpKind::migrate_finish:  // the guest may already have been running on the dead target
      return false;
    case VmOpKind::migrate:
      if (migrates_to(*vm.operation, dead)) {
        vm.holders.erase(dead);  // the transfer will fail, and the source will report that
      } else {
        leave_source(state, id, vm, dead,
                     synchronized_secondary(vm) != nullptr ? VmOpKind::migrate_finish
                                                           : VmOpKind::migrate_cleanup);
      }
      return true;
    case VmOpKind::migrate_cleanup:
      vm.operation.reset();
      release_holder(state, id, dead);
      return true;
  }
  return false;
}

}  // namespace clusterd
