#include "clusterd/engine/kernel/hold.h"

#include <algorithm>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {

std::optional<VmId> held_vm_by_name(const ClusterState& state, const std::string& name) {
  std::optional<VmId> found;
  for (const auto& [id, vm] : state.vms) {
    if (vm.hold && vm.name == name && (!found || vm.tombstone)) found = id;
  }
  return found;
}

bool was_lost_with(const ClusterState& state, VmId id, const VmState& vm, NodeId node) {
  if (vm.hold) return false;
  if (ended_with_node(vm.next_cause) && vm.last_host && vm.last_host->node == node) return true;
  const auto failover = state.failovers.find(vm.failover);
  if (failover == state.failovers.end()) return false;
  const auto recovery = failover->second.vms.find(id);
  return recovery != failover->second.vms.end() && recovery->second.from.node == node;
}

bool is_migrating_out(const ReportVm& report, bool before) {
  const bool undecided =
      report.state == DomainState::paused_incoming || report.state == DomainState::unknown;
  return report.external != ExternalMigration::none || (before && undecided);
}

bool is_migrating_out(const VmState& vm) {
  return std::ranges::any_of(vm.holders,
                             [](const auto& holder) { return holder.second.migrating_out; });
}

bool is_saved_on(const VmState& vm, NodeId node) {
  return vm.hold && vm.hold->cause == HoldCause::saved && vm.hold->source == node;
}

void release_hold(VmState& vm) {
  if (vm.hold && vm.hold->cause == HoldCause::saved) vm.awaiting.insert(vm.hold->source);
  vm.hold.reset();
}

Notice hold_reason(const ClusterState& state, const VmState& vm) {
  if (vm.hold->cause == HoldCause::left_plan) return notice::hold_left_plan(vm.name);
  const std::string source = node_name(state, vm.hold->source);
  Notice cause = notice::hold_cause_migrated(source);
  if (vm.hold->cause == HoldCause::source_lost) cause = notice::hold_cause_source_lost(source);
  if (vm.hold->cause == HoldCause::restored) cause = notice::hold_cause_restored();
  if (vm.hold->cause == HoldCause::saved) {
    cause = notice::hold_cause_saved(source);
    if (!vm.tombstone) return notice::hold_may_resume(cause, source, vm.name);
  }
  return vm.tombstone ? notice::hold_reserves_disks(cause, vm.name)
                      : notice::hold_may_run_outside(cause, vm.name);
}

std::optional<Notice> hold_blocker(const ClusterState& state, const VmState& vm,
                                   VmCommandKind kind) {
  if (!vm.hold && kind == VmCommandKind::release) return notice::vm_not_held(vm.name);
  const bool starts = kind == VmCommandKind::start || kind == VmCommandKind::restart ||
                      kind == VmCommandKind::migrate;
  if (vm.hold && starts) return notice::vm_held(vm.name, hold_reason(state, vm));
  return std::nullopt;
}

void place_hold(ClusterState& state, VmId id, VmState& vm, NodeId source, HoldCause cause) {
  vm.hold = Hold{cause, source, state.time};
  // Pending restart and migration requests referred to the guest that has left.
  vm.restart_requested = false;
  vm.migration = MigrationState{};
  vm.failover = 0;  // or the same departure record would hold the VM again after a release
  const auto node = source == NodeId() ? std::nullopt : std::optional(source);
  record(state, EventKind::vm_held, node, id, notice::vm_held(vm.name, hold_reason(state, vm)));
  demand_durable(state);
}

std::optional<Notice> release_deleted(ClusterState& state, const VmCommandEntry& command,
                                      VmState& vm) {
  if (command.kind != VmCommandKind::release || !vm.hold) return notice::unknown_vm(vm.name);
  vm.hold.reset();
  vm.next_cause = Cause::desired;
  record(state, EventKind::command, std::nullopt, command.vm, notice::deleted_vm_released(vm.name));
  erase_unused_tombstone(state, command.vm);
  demand_durable(state);
  return std::nullopt;
}

bool hold_if_departed(ClusterState& state, VmId id, VmState& vm, const NodeBoot& host,
                      ExternalMigration external, StopCause cause, bool saved) {
  const auto holder = vm.holders.find(host);
  if (holder == vm.holders.end()) return false;
  const ObservedState& before = holder->second;
  const bool by_event = cause == StopCause::migrated && before.state != DomainState::absent;
  if (external != ExternalMigration::departed && !before.migrating_out && !by_event) return false;
  vm.last_host = host;
  place_hold(state, id, vm, host.node, saved ? HoldCause::saved : HoldCause::migrated);
  return true;
}

}  // namespace clusterd
