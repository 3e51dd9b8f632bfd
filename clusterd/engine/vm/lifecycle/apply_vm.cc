// Applies the intents to start and stop VMs.
#include "clusterd/engine/vm/lifecycle/apply_vm.h"
#include "clusterd/engine/vm/constraints/cpu_features.h"
#include "clusterd/engine/vm/constraints/fitness.h"

#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/vm/health/correlated_failures.h"
#include "clusterd/engine/vm/health/io_errors.h"
#include "clusterd/engine/vm/lifecycle/observation.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

std::optional<Notice> check_executor(const ClusterState& state, const NodeBoot& host) {
  const Member* member = synced_member(state, host.node);
  if (member != nullptr && member->boot == host.boot) return std::nullopt;
  return notice::node_not_synced(node_name(state, host.node));
}

std::optional<Notice> check_start(const ApplyContext& entry, const StartVm& body) {
  const ClusterState& state = entry.state;
  if (auto rejection = check_run(entry, body.vm, body.generation)) return rejection;
  if (auto rejection = check_executor(state, body.on)) return rejection;
  const VmState& vm = state.vms.at(body.vm);
  if (!state.view.member(body.on.node).inventory_done) {
    return notice::inventory_incomplete(node_name(state, body.on.node));
  }
  // The start guard (R5): the VM must not be active, or possibly active, on any other boot.
  for (const auto& [host, observed] : vm.holders) {
    if (host != body.on) return notice::vm_may_run_elsewhere(vm.name, node_name(state, host.node));
  }
  if (active_on(vm)) return notice::vm_already_active(vm.name);
  if (auto blocker = disk_blocker(state, body.vm, vm)) return blocker;
  if (auto held = vm_storage().start_guard(state, vm, body.on.node, VmRun::next)) return held;
  // Check the hard placement constraints again: the state may have changed since the plan (S4).
  if (const auto violated = check_constraints(state, body.vm, body.on.node, state.time)) {
    return notice::start_violates_constraint(vm.name, node_name(state, body.on.node),
                                             describe(*violated));
  }
  return std::nullopt;
}

// Raises an alarm if the VM starts only because the wait for its `start_after` VMs has timed out.
void record_start_after_timeout(ClusterState& state, const VmId& id, const VmState& vm) {
  if (start_after_blocker(state, id, vm.eligible_since, state.time)) return;
  if (const auto dependency = start_after_blocker(state, id, state.time, state.time)) {
    record(state, EventKind::alarm, std::nullopt, id,
           notice::start_after_timed_out(vm.name, *dependency));
  }
}

Notice starting_notice(const ClusterState& state, const VmState& vm, NodeId node) {
  const NodeCapacity capacity = capacity_of(state, node);
  const bool degraded = capacity.memory_used > capacity.memory;
  return (degraded ? notice::vm_starting_degraded : notice::vm_starting)(vm.name,
                                                                         node_name(state, node));
}

// The guest may have recovered since the stop was planned, so its cause is checked again.
std::optional<Notice> check_stop_cause(const ClusterState& state, const VmState& vm,
                                       const StopVm& body) {
  const ObservedState& observed = vm.holders.at(body.on);
  if (body.cause == Cause::unhealthy) {
    if (observed.health != Health::unhealthy) return notice::vm_not_unhealthy(vm.name);
    if (desired(vm) != DesiredState::running) return notice::vm_should_not_run(vm.name);
    if (!restarts_when_unhealthy(state, vm)) return notice::vm_health_restart_disabled(vm.name);
    return HealthBlockers(state, state.time).of(body.vm, body.on).reason;
  }
  if (body.cause == Cause::io_error) {
    if (observed.state != DomainState::paused_io_error) return notice::vm_has_no_io_error(vm.name);
    if (desired(vm) != DesiredState::running) return notice::vm_should_not_run(vm.name);
    return IoErrorBlockers(state, state.time).of(body.vm, body.on).reason;
  }
  if (body.cause == Cause::preempted && !is_preemptible(state, Relations(state.config), body.vm)) {
    return notice::vm_not_preemptible(vm.name);
  }
  return std::nullopt;
}

std::optional<Notice> check_stop(const ApplyContext& entry, const StopVm& body) {
  const ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (!state.is_armed()) return disarm_notice(state);
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end() || found->second.tombstone) return notice::unknown_vm(body.vm.str());
  const VmState& vm = found->second;
  if (vm.generation != body.generation) return notice::stale_generation(vm.name);
  if (vm.operation) return notice::operation_in_progress(vm.name);
  if (!vm.holders.contains(body.on)) {
    return notice::node_not_holder(vm.name, node_name(state, body.on.node));
  }
  if (auto rejection = check_executor(state, body.on)) return rejection;
  return check_stop_cause(state, vm, body);
}

Notice stopping_notice(const std::string& vm, const std::string& node, Cause cause) {
  if (cause == Cause::preempted) return notice::vm_stopping_preempted(vm, node);
  if (cause == Cause::unhealthy) return notice::vm_stopping_unhealthy(vm, node);
  if (cause == Cause::io_error) return notice::vm_stopping_io_error(vm, node);
  return notice::vm_stopping(vm, node);
}

}  // namespace

std::optional<Notice> check_run(const ApplyContext& entry, VmId id, Generation generation) {
  const ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (auto blocker = start_blocker(state)) return blocker;
  const auto found = state.vms.find(id);
  if (found == state.vms.end()) return notice::unknown_vm(id.str());
  const VmState& vm = found->second;
  if (vm.generation != generation) return notice::stale_generation(vm.name);
  if (vm.operation) return notice::operation_in_progress(vm.name);
  if (!should_run(vm)) return notice::vm_should_not_run(vm.name);
  return missing_report(state, id, vm);
}

// Without a restart, the device would only keep a guest from rebooting itself after a panic.
bool reports_panics(const ClusterState& state, const VmState& vm) {
  return health_settings(state, vm).on_unhealthy != OnUnhealthy::alert;
}

VmOperation new_operation(const ApplyContext& entry, VmOpKind kind, const NodeBoot& executor,
                          Cause cause, Duration timeout) {
  const ClusterState& state = entry.state;
  return {.id = entry.id,
          .kind = kind,
          .executor = executor,
          .executor_incarnation = state.view.member(executor.node).incarnation,
          .cause = cause,
          .since = state.time,
          .deadline = state.time + timeout};
}

std::optional<Notice> on(ApplyContext& entry, const StartVm& body) {
  if (auto rejection = check_start(entry, body)) return rejection;
  ClusterState& state = entry.state;
  VmState& vm = state.vms.at(body.vm);
  const bool first_attempt = !vm.failures.starts.since;
  if (first_attempt) record_start_after_timeout(state, body.vm, vm);
  vm.generation = vm.generation.next();
  vm.holders[body.on] = ObservedState{};
  vm.guest.rebooted = false;
  // Only a restart after a failure of the VM itself continues a boot that has not succeeded.
  const bool has_failed = body.cause == Cause::restart_in_place ||
                          body.cause == Cause::relocation || vm.failures.given_up;
  if (!has_failed) vm.guest.boot.reset();
  vm.awaiting.clear();                      // from now on, `holders` is complete
  vm.readiness.storage.recorder.boot = {};  // the node records the storage of the new run (R33)
  const VmDeclaration& declaration = *vm_declaration(state, vm);
  begin_run(state, body.vm, vm);
  vm.definition.cpu.reset();
  record_running_cpu(state, vm, body.on.node);
  begin_replicable_run(state, vm, body.on.node, reports_panics(state, vm));
  vm.disks.run_lineage = vm.disks.lineage;
  vm.definition.resources = resources_of(state.config, declaration);
  vm_storage().claim(state, vm, body.on.node);
  vm.operation = new_operation(entry, VmOpKind::start, body.on, body.cause,
                               vm_storage().timeout(state, vm) + start_timeout(state, vm) * 2);
  // After a failure of the VM itself, or an operator's choice, the node is not a mere substitute.
  const bool placed_freely = body.cause == Cause::desired || body.cause == Cause::preempted;
  if (placed_freely && first_attempt && !vm.migration.requested) {
    await_first_tier(state, vm, body.on.node);
  }
  // Pending restart and migration requests referred to the VM's previous run.
  vm.restart_requested = false;
  vm.migration.requested.reset();
  vm.migration.abandoned.reset();
  // A retry may repeat every few seconds for hours, and would displace the rest of the history.
  if (!is_retry(state, vm, body.on.node, state.time)) {
    HistoryEvent& event = record(state, EventKind::vm_starting, body.on.node, body.vm,
                                 starting_notice(state, vm, body.on.node));
    if (first_attempt) event.cause = body.cause;  // so that the metrics count only one restart
  }
  if (VmRecovery* recovery = recovery_of(state, body.vm, vm)) {
    if (!recovery->planned) recovery->planned = state.time;
    recovery->to = body.on.node;
  }
  // The new holder must be known even after all other nodes crash (R11).
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const StopVm& body) {
  if (auto rejection = check_stop(entry, body)) return rejection;
  ClusterState& state = entry.state;
  VmState& vm = state.vms.at(body.vm);
  Duration timeout = effective_shutdown_timeout(state, vm, body.cause) +
                     state.config.cluster.timers.destroy_timeout * 2;
  if (body.cause == Cause::unhealthy) timeout += health_settings(state, vm).memory_dump;
  vm.generation = vm.generation.next();
  vm.operation = new_operation(entry, VmOpKind::stop, body.on, body.cause, timeout);
  record(state, EventKind::vm_stopping, body.on.node, body.vm,
         stopping_notice(vm.name, node_name(state, body.on.node), body.cause));
  return std::nullopt;
}

}  // namespace clusterd
