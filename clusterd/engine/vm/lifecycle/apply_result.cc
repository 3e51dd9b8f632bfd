// Applies the results of starts and stops.
#include <utility>

#include "clusterd/engine/cluster/fencing/stuck_start.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/vm/constraints/run_failures.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/disks/change_records.h"
#include "clusterd/engine/vm/firmware/apply_firmware.h"
#include "clusterd/engine/vm/health/correlated_failures.h"
#include "clusterd/engine/vm/health/io_errors.h"
#include "clusterd/engine/vm/lifecycle/apply_guest.h"
#include "clusterd/engine/vm/lifecycle/apply_vm.h"
#include "clusterd/engine/vm/lifecycle/observation.h"
#include "clusterd/engine/vm/lifecycle/restart_policy.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// Lets the backup of a stopped VM continue after an attempt that libvirt has refused, and in which
// the guest has therefore not run (D2). Of the transient errors, only a busy resource qualifies.
// The others leave the outcome open, or mean that another QEMU has the disks.
void continue_backup(ClusterState& state, const VmOperationResult& body, const VmState& vm,
                     const VmOperation& operation) {
  const StartError error = body.start_error;
  if (operation.unknown || error == StartError::timeout) return;
  if (class_of(error) == StartErrorClass::transient && error != StartError::resource_busy) return;
  for (auto& [id, job] : state.backups.jobs) {
    if (job.task.kind != BackupJobKind::backup || job.task.vm != body.vm || !job.run) continue;
    if (job.run->generation.next() == vm.generation) job.run->generation = vm.generation;
  }
}

void close_start(ClusterState& state, const VmOperationResult& body, VmState& vm,
                 const VmOperation& operation) {
  const NodeBoot& host = operation.executor;
  if (body.state != DomainState::absent) {
    record_started_vm(state, body.vm, vm, host.node);
    record_start_success(vm, host.node);
    record_outdated_firmware(state, body.vm, vm, host.node);
    observe_domain_state(state, body.vm, vm, host, body.state);
    VmRecovery* recovery = recovery_of(state, body.vm, vm);
    if (recovery != nullptr && !recovery->create_returned) recovery->create_returned = state.time;
    return;
  }
  const std::string node = node_name(state, host.node);
  const Notice error = describe(body.start_error, body.detail);
  vm.failures.reason = notice::failure_to_start(node, error);
  if (record_start_failure(state, vm, operation, body.start_error, body.detail)) {
    record(state, EventKind::vm_failed, host.node, body.vm,
           notice::vm_start_failed(vm.name, node, error, body.reason));
  }
  continue_backup(state, body, vm, operation);
  // The VM has not run, so the waits that count from eligible_since must not begin again.
  const ClusterTime eligible_since = vm.eligible_since;
  const bool declared = !vm.tombstone;
  release_holder(state, body.vm, host);  // may erase a tombstone
  if (declared) vm.eligible_since = eligible_since;
}

// Handles a stop after which the domain still exists.
void close_ineffective_stop(ClusterState& state, const VmOperationResult& body, VmState& vm,
                            const VmOperation& operation) {
  const NodeBoot& host = operation.executor;
  observe_domain_state(state, body.vm, vm, host, body.state);
  const ObservedState& observed = vm.holders.at(host);
  const bool recovered =
      (operation.cause == Cause::io_error && observed.state != DomainState::paused_io_error) ||
      (operation.cause == Cause::unhealthy && observed.health != Health::unhealthy);
  const std::optional<Notice> reason = result_reason(body);
  if (recovered && body.outcome == Outcome::failed_without_effect) {
    record(state, EventKind::vm_healthy, host.node, body.vm,
           notice::vm_stop_cancelled(vm.name, reason));
    return;
  }
  // Immediate retries would only fill the history.
  const Timers& timers = state.config.cluster.timers;
  const Duration delay =
      backoff(timers.destroy_timeout, timers.restart_backoff_max, ++vm.stops_failed);
  vm.next_stop = state.time + delay;
  vm.failures.reason = notice::failure_to_stop(reason);
  record(state, EventKind::alarm, host.node, body.vm,
         notice::vm_stop_failed(vm.name, node_name(state, host.node), reason, delay));
}

// Makes the next start avoid `from`, and also every other node whose guests have I/O errors.
void relocate_after_io_error(ClusterState& state, const VmId& id, VmState& vm, NodeId from) {
  const FlatSet<NodeId> failing = IoErrorBlockers(state, state.time).failing(id, from);
  count_failure(state, id, vm, from, notice::failure_io_error(), RestartInPlace::skip);
  const auto here = vm.failures.avoid_until.find(from);
  if (here == vm.failures.avoid_until.end()) return;
  const ClusterTime until = here->second;
  for (const NodeId node : failing) vm.failures.avoid_until[node] = until;
}

void close_stop(ClusterState& state, const VmOperationResult& body, VmState& vm,
                const VmOperation& operation) {
  const NodeBoot& host = operation.executor;
  const Cause cause = operation.cause;
  if (!body.diagnostics.empty())
    record_diagnostics(state, body.vm, vm, host.node, body.diagnostics);
  if (body.state != DomainState::absent) return close_ineffective_stop(state, body, vm, operation);
  vm.last_host = host;
  keep_change_record(state, vm, VmOpKind::stop, body.changed_blocks);
  if (cause == Cause::preempted || empties_node(cause)) vm.next_cause = cause;
  if (vm.restart_requested) vm.next_cause = Cause::restart_command;
  // A stop that an operator has also requested is not a failure.
  const bool unrequested = !vm.restart_requested && should_run(vm);
  if (!unrequested || cause == Cause::preempted) vm.guest.boot.reset();
  if (cause == Cause::unhealthy && unrequested) {
    if (vm.guest.boot) ++vm.guest.boot->restarts;
    const auto policy = resolved(state, vm);
    const bool relocate = policy && policy->health.on_unhealthy == OnUnhealthy::relocate;
    HistoryEvent& event = count_failure(state, body.vm, vm, host.node,
                                        notice::failure_unhealthy(vm.holders[host].health_reason),
                                        relocate ? RestartInPlace::skip : RestartInPlace::allow);
    event.cause = cause;
  } else if (cause == Cause::io_error && unrequested) {
    relocate_after_io_error(state, body.vm, vm, host.node);
  } else {
    record(state, EventKind::vm_stopped, host.node, body.vm, notice::vm_stopped(vm.name));
  }
  vm.restart_requested = false;
  // Removing this guest from the count may end a correlated failure, which has lasted until now.
  update_correlated_failures(state, body.vm, host, Moment::before_a_change);
  release_holder(state, body.vm, host);
}

}  // namespace

const VmOperation* operation_of(const ClusterState& state, const VmOperationResult& result) {
  const auto found = state.vms.find(result.vm);
  if (found == state.vms.end()) return nullptr;
  const VmState& vm = found->second;
  if (vm.stale_target && vm.stale_target->id == result.op) return &*vm.stale_target;
  return vm.operation && vm.operation->id == result.op ? &*vm.operation : nullptr;
}

std::optional<Notice> check_result(const ApplyContext& entry, const VmOperationResult& body) {
  const auto host = sending_member(entry);
  if (!host) return notice::sender_not_member();
  if (!entry.state.vms.contains(body.vm)) return notice::unknown_vm(body.vm.str());
  const VmOperation* operation = operation_of(entry.state, body);
  if (operation == nullptr) return notice::operation_not_open();
  if (operation->executor != *host) return notice::sender_not_executor();
  return std::nullopt;
}

std::optional<Notice> result_reason(const VmOperationResult& result) {
  if (result.reason || result.detail.empty()) return result.reason;
  return notice::external_message(result.detail);
}

void mark_unknown(VmOperation& operation, const VmOperationResult& result) {
  operation.unknown = true;
  operation.detail = result_reason(result);
}

std::optional<Notice> on_start_or_stop_result(ApplyContext& entry, const VmOperationResult& body) {
  if (auto rejection = check_result(entry, body)) return rejection;
  ClusterState& state = entry.state;
  VmState& vm = state.vms.at(body.vm);
  if (body.outcome == Outcome::unknown) {
    VmOperation& open = *vm.operation;
    if (open.kind == VmOpKind::start && !is_stuck_start(state, open)) open.deadline = state.time;
    mark_unknown(open, body);
    return std::nullopt;
  }
  const VmOperation operation = *std::exchange(vm.operation, std::nullopt);
  const NodeBoot& host = operation.executor;
  vm.awaiting.erase(host.node);
  if (body.state == DomainState::absent &&
      hold_if_departed(state, body.vm, vm, host, body.external, StopCause::none)) {
    release_holder(state, body.vm, host);
  } else if (operation.kind == VmOpKind::start) {
    close_start(state, body, vm, operation);
  } else {
    close_stop(state, body, vm, operation);
  }
  return std::nullopt;
}

}  // namespace clusterd
