#include "clusterd/engine/vm/lifecycle/vm_executor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/final_points.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/device_tracker.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/disks/change_records.h"
#include "clusterd/engine/vm/health/correlated_failures.h"
#include "clusterd/engine/vm/lifecycle/apply_vm.h"
#include "clusterd/engine/vm/nfs/nfs_owners.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

void double_query_delay(LocalVmOperation& local) {
  constexpr Duration kMaxQueryDelay{30000};
  local.query_delay = std::min(local.query_delay * 2, kMaxQueryDelay);
}

bool is_own_start(const StepContext& context, const VmOperation& operation) {
  return operation.kind == VmOpKind::start &&
         operation.executor_incarnation == context.self().incarnation;
}

// Returns the progress of the storage for which a start waits (M1, R35). Other operations, and
// starts that will not call libvirt, wait for nothing.
StorageProgress awaited_storage(const StepContext& context, const VmState& vm) {
  if (!is_own_start(context, *vm.operation)) return {};
  return vm_storage().progress(context.state(), vm, context.self().node);
}

// Ends the wait for the guest if `vm stop --force` or the loss of its plan (P3) has followed the
// stop. may_begin() holds only when that is durable, so a guest is not destroyed for an entry that
// is lost.
void skip_shutdown_if_forced(StepContext& context, const VmState& vm, LocalVmOperation& local) {
  const bool urgent = vm.restraints.forced_off || vm.restraints.plan == PlanGate::evicted;
  if (!urgent || !local.awaits_guest) return;
  if (local.phase != LocalPhase::executing || !context.may_begin(vm.operation->id)) return;
  local.awaits_guest = false;
  context.emit(SkipShutdown{vm.operation->id, local.vm});
}

Outcome start_or_stop_outcome(VmOpKind kind, DomainState found) {
  const bool exists = found != DomainState::absent;
  return exists == (kind == VmOpKind::start) ? Outcome::done : Outcome::failed_without_effect;
}

}  // namespace

const VmOperation* find_open_operation(const ClusterState& state, const VmId& vm, const OpId& op) {
  const auto found = state.vms.find(vm);
  if (found == state.vms.end()) return nullptr;
  for (const auto* open : {&found->second.operation, &found->second.stale_target}) {
    if (*open && (*open)->id == op) return &**open;
  }
  return nullptr;
}

void VmExecutor::on(StepContext& context, const VmOperationEnded& event) {
  const auto found = operations_.find(event.op);
  if (found == operations_.end() || found->second.phase == LocalPhase::finished) return;
  LocalVmOperation& local = found->second;
  local.result = VmOperationResult{event.op, event.vm, event.outcome, event.state, event.detail};
  local.result.diagnostics = event.diagnostics;
  local.result.start_error = event.start_error;
  local.result.external = event.external;
  local.result.changed_blocks = event.changed_blocks;
  local.final_devices = event.devices;
  local.result.reason = local.cancel_reason;
  local.result.outpaced = local.outpaced;
  if (local.kind == VmOpKind::migrate) local.result.cause = domains_.stop_cause(event.vm);
  if (event.outcome == Outcome::unknown) {
    local.phase = LocalPhase::unresolved;
    if (context.follows_log()) context.multicast(local.result);
    // A retry that fails immediately keeps its back-off.
    local.next_query = std::max(local.next_query, context.now());
    return;
  }
  local.phase = LocalPhase::finished;
  domains_.invalidate(context, event.vm);
}

void VmExecutor::on(StepContext& context, const HypervisorConnection& event) {
  if (!event.up) return;
  for (auto& [op, local] : operations_) {
    if (local.kind != VmOpKind::start || local.phase != LocalPhase::unresolved) continue;
    local.next_query = context.now();
    local.query_delay = kQueryRetryDelay;
  }
}

bool VmExecutor::on(StepContext& context, const DomainQueried& event) {
  for (auto& [op, local] : operations_) {
    if (local.query != event.query_id) continue;
    local.query.reset();
    // The operation may have finished after the query was sent. Its result is final.
    if (local.phase != LocalPhase::finished) resolve(context, op, local, event.found);
    return true;
  }
  return false;
}

void VmExecutor::resolve(StepContext& context, const OpId& op, LocalVmOperation& local,
                         const std::optional<DomainObservation>& found) {
  VmOperationResult result{op, local.vm, Outcome::unknown, DomainState::absent, {}};
  result.diagnostics = local.result.diagnostics;
  result.start_error = local.result.start_error;
  if (!found) {
    result.reason = notice::domain_query_timed_out();
    local.result = std::move(result);
    local.phase = LocalPhase::unresolved;
    local.next_query = context.now() + local.query_delay;
    double_query_delay(local);
    return;
  }
  VmOperationHandler* handler = handler_of(local.kind);
  const std::optional<Outcome> outcome = handler != nullptr
                                             ? handler->outcome_of(local, found->state)
                                             : start_or_stop_outcome(local.kind, found->state);
  if (!outcome) {
    local.phase = LocalPhase::unresolved;
    local.next_query = context.now() + local.query_delay;
    if (handler->retry(context, op, local)) double_query_delay(local);
    return;
  }
  result.outcome = *outcome;
  result.state = found->state;
  result.external = found->external;
  local.final_devices = found->state == DomainState::absent ? found->devices : std::nullopt;
  result.detail = local.result.detail;
  result.reason = local.result.reason;
  result.outpaced = local.outpaced;
  if (result.detail.empty() && !result.reason) result.reason = notice::operation_begun_earlier();
  if (local.kind == VmOpKind::migrate) result.cause = domains_.stop_cause(local.vm);
  local.result = std::move(result);
  local.phase = LocalPhase::finished;
  domains_.invalidate(context, local.vm);
}

void VmExecutor::report_results(StepContext& context) {
  if (!context.follows_log()) return;
  // The phases of a migration share one id, so a changed kind also means that a phase is closed.
  std::erase_if(operations_, [&](const auto& entry) {
    const VmOperation* open = find_open_operation(context.state(), entry.second.vm, entry.first);
    return open == nullptr || open->kind != entry.second.kind;
  });
  for (const auto& [op, local] : operations_) {
    if (local.phase != LocalPhase::finished) continue;
    if (!log_final_devices(context, local.vm, local.final_devices)) continue;
    // A completed migration has transferred the firmware state, and its guest is paused.
    const bool migrated = local.kind == VmOpKind::migrate && local.result.outcome == Outcome::done;
    if (migrated && !firmware_.flush_snapshots(context, local.vm)) continue;
    const bool ended = local.result.state == DomainState::absent && !migrated;
    if (!ended || firmware_.flush(context, local.vm)) context.propose(local.result);
  }
}

void VmExecutor::resolve_unknown(StepContext& context) {
  for (auto& [op, local] : operations_) {
    if (local.phase != LocalPhase::unresolved || local.query) continue;
    if (context.now() < local.next_query) {
      context.wake_at(local.next_query);
    } else {
      revoke_and_query(context, op, local);
    }
  }
}

void VmExecutor::dispatch(StepContext& context, const DelayTest& is_delayed) {
  const auto waits = [&](const VmId& vm, const VmOperation& operation) {
    using enum VmOpKind;
    const VmOpKind kind = operation.kind;
    return (kind == start || kind == stop || kind == migrate) && is_delayed &&
           !has_begun(operation.id) && is_delayed(vm, kind);
  };
  if (context.may_execute()) {
    for (const ReplicaIndex::Vm& vm : context.index().busy) {
      const auto& operation = vm.state->operation;
      if (operation && !waits(vm.id, *operation)) dispatch(context, vm, *operation);
      if (vm.state->stale_target) dispatch(context, vm, *vm.state->stale_target);
    }
  } else if (context.must_decline_operations()) {
    return_unstarted(context);
  }
}

void VmExecutor::dispatch(StepContext& context, const ReplicaIndex::Vm& vm,
                          const VmOperation& operation) {
  if (operation.kind == VmOpKind::start || operation.kind == VmOpKind::stop) {
    start_or_stop(context, vm.id, *vm.state);
  } else if (is_disk_job(operation.kind)) {
    // When the job has ended, the state of the domain closes the operation.
    if (operation.kind == VmOpKind::restore || operation.kind == VmOpKind::snapshot) return;
    if (operation.executor != context.self_boot() || has_begun(operation.id)) return;
    revoke_and_query(context, operation.id, begin(context, vm.id, operation));
  } else {
    handlers_.at(operation.kind)->dispatch(context, vm.id, *vm.state, operation);
  }
}

bool VmExecutor::await_storage(StepContext& context, const VmId& id, const VmState& vm) {
  const ClusterState& state = context.state();
  const VmOperation& operation = *vm.operation;
  const NodeId self = context.self().node;
  const auto [pending, limit, failure] = awaited_storage(context, vm);
  const auto conflict = vm_storage().start_guard(state, vm, self, VmRun::current);
  if (!pending && !failure && !conflict) return true;

  const bool overdue = limit && context.cluster_now() >= operation.since + *limit;
  if (!failure && !overdue && !conflict && !context.stopping() && should_run(vm)) {
    if (limit) context.wake_at(operation.since + *limit);
    return false;
  }
  LocalVmOperation& local = begin(context, id, operation);
  if (conflict || limit) local.result.reason = conflict ? conflict : pending;
  if (failure || overdue) local.result.start_error = StartError::storage_unavailable;
  if (failure) local.result.detail = "resource " + failure->resource + ": " + failure->problem;
  std::ignore = context.begin_once(operation.id);
  revoke_and_query(context, operation.id, local);
  return false;
}

void VmExecutor::start_or_stop(StepContext& context, const VmId& id, const VmState& vm) {
  const ClusterState& state = context.state();
  const VmOperation& operation = *vm.operation;
  const NodeBoot self = context.self_boot();
  if (operation.executor != self) return;
  if (has_begun(operation.id)) return skip_shutdown_if_forced(context, vm, at(operation.id));
  if (!context.may_begin(operation.id)) return;
  // Start only in a committed view: otherwise a majority that has never seen this start could form
  // (R8). Disarming does not block a start that was logged before it (R28).
  if (operation.kind == VmOpKind::start && view_blocker(state)) return;
  if (operation.kind == VmOpKind::start && !await_storage(context, id, vm)) return;
  // A start that meets the lock of a dead boot costs more than a short wait for its release (R43).
  if (operation.kind == VmOpKind::start && awaits_nfs_release(state, vm) &&
      context.cluster_now() < operation.since + kNfsReleaseWait) {
    return context.wake_at(operation.since + kNfsReleaseWait);
  }
  const bool conditional =
      operation.cause == Cause::unhealthy || operation.cause == Cause::io_error;
  if (conditional && domains_.find(id) == nullptr) return;  // a new daemon has not queried it yet
  if (operation.cause == Cause::io_error && !health_.try_last_resume(context, id, vm)) return;

  LocalVmOperation& local = begin(context, id, operation);
  const bool first = context.begin_once(operation.id);
  const std::optional<Notice> recovered =
      conditional ? health_.recovery(id, operation.cause) : std::nullopt;
  if (first && recovered) {
    local.phase = LocalPhase::finished;
    local.result = {operation.id, id, Outcome::failed_without_effect, DomainState::running, {}};
    local.result.reason = recovered;
    context.wake_at(context.now());  // the next step reports it
    return;
  }
  if (first && operation.kind == VmOpKind::stop) {
    DispatchStop stop{operation.id, id, Duration(0), context.timers().destroy_timeout,
                      operation.cause};
    if (!vm.restraints.forced_off) {
      stop.shutdown_timeout = effective_shutdown_timeout(state, vm, operation.cause);
      if (conditional) stop.diagnostics = health_.diagnostics(state, id);
      stop.records_changes = !conditional && tracks_changes(state, id);
      stop.for_switchover = stops_for_switchover(state, id);
      local.awaits_guest = true;
    }
    stop.kill = health_.hangs().has_timed_out(id);
    if (stop.kill) stop.shutdown_timeout = Duration(0);
    context.emit(std::move(stop));
    return;
  }
  const VmDeclaration* declaration = vm_declaration(state, vm);
  const bool this_daemon = operation.executor_incarnation == context.self().incarnation;
  const bool sole_holder = std::all_of(vm.holders.begin(), vm.holders.end(),
                                       [&](const auto& holder) { return holder.first == self; });
  std::optional<Notice> unsafe = plan_blocker(state, id);
  if (!unsafe) unsafe = disk_blocker(state, id, vm);
  if (!unsafe) unsafe = different_storage_on(state, vm, self.node);
  if (!first || !this_daemon || !sole_holder || vm.hold || unsafe || declaration == nullptr) {
    // The operation may have begun earlier, or the start is no longer safe (R4, R5, R23).
    if (unsafe) local.result.reason = unsafe;
    if (!sole_holder) local.result.reason = notice::start_found_other_holder();
    if (vm.hold) local.result.reason = notice::start_prevented_by_hold();
    revoke_and_query(context, operation.id, local);
    return;
  }
  DispatchStart start{operation.id,
                      id,
                      vm.name,
                      vm.generation,
                      state.config.domain_xml.at(declaration->domain.xml).text(),
                      start_timeout(state, vm)};
  start.firmware = vm.firmware.files;
  start.changes = vm.definition.changes;
  start.changed_blocks = vm.disks.changed_blocks;
  start.final_point = starting_point(state, id);
  const VmRestore* restore = find_restore(state, id);
  start.instant = restore != nullptr && restore->boot == operation.id;
  start.reports_panics = reports_panics(state, vm);
  start.removes_copies = vm.fault_tolerance && vm.fault_tolerance->voided;
  if (is_replicable(vm)) {
    // The declaration may have changed since the intent, but a secondary needs the same devices.
    const ReplicableRun& run = *vm.fault_tolerance->run;
    start.xml = run.xml.text();
    start.reports_panics = run.reports_panics;
    start.replicated_disk = run.disk;
  }
  context.emit(std::move(start));
}

void VmExecutor::return_unstarted(StepContext& context) {
  for (const auto& [id, vm] : context.state().vms.in(VmSet::busy)) {
    const auto& start = vm.operation;
    if (!start || start->kind != VmOpKind::start || start->executor != context.self_boot())
      continue;
    if (has_begun(start->id)) continue;
    LocalVmOperation& local = begin(context, id, *start);
    if (context.begin_once(start->id)) local.result.reason = notice::executor_lost_quorum();
    revoke_and_query(context, start->id, local);
  }
}

LocalVmOperation& VmExecutor::begin(StepContext& context, const VmId& id,
                                    const VmOperation& operation) {
  LocalVmOperation& local = operations_[operation.id];
  local.vm = id;
  local.kind = operation.kind;
  // A new run of the VM begins on this node. If the previous one ended by a migration, that must
  // not be mistaken for an external migration of the new run, which would hold the VM (R30).
  if (operation.kind == VmOpKind::start || migrates_to(operation, context.self_boot())) {
    domains_.clear_migrated_stop_cause(id);
  }
  return local;
}

void VmExecutor::revoke_and_query(StepContext& context, const OpId& op, LocalVmOperation& local) {
  local.query = context.next_query_id();
  context.emit(RevokeAndQuery{op, local.vm, *local.query, local.kind == VmOpKind::migrate});
}

VmOperationHandler* VmExecutor::handler_of(VmOpKind kind) const {
  const auto found = handlers_.find(kind);
  return found == handlers_.end() ? nullptr : found->second;
}

}  // namespace clusterd
