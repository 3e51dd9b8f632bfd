#include "clusterd/engine/vm/devices/device_tracker.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/devices.h"

namespace clusterd {
namespace {

// A change that was undone equals the log, but its own report may still arrive there.
bool are_devices_logged(const StepContext& context, const ReportDevices& report) {
  return report.changes.empty() && (report.late || !context.is_unsettled(report));
}

void mark_unexplained_disks(ReportDevices& report, const ObservedDevices& observed) {
  for (const auto& [key, device] : report.changes) {
    if (device && device->signature.written && !observed.block_jobs.contains(key)) {
      report.unexplained.insert(key);
    }
  }
}

// The details of the memory identify the QEMU process. Once they are logged, another process is a
// change, even if this node missed the revert that started it. Only disk sizes depend on that.
bool must_log_process(const ClusterState& state, const VmState& vm, const RunningDevices& found) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr || declaration->disk_sizes.empty()) return false;
  const DeviceSignature* logged = find_device(vm.definition.running, kMemoryKey);
  return logged != nullptr && logged->details.empty() && found.contains(kMemoryKey) &&
         !found.at(kMemoryKey).signature.details.empty();
}

}  // namespace

void DeviceTracker::reconcile(StepContext& context, const VmScope& changed) {
  VmScope scope = unfinished_.take();
  const bool could_act = std::exchange(could_act_, context.may_act());
  scope.add(could_act_ && !could_act ? VmScope::all() : changed);
  unlogged_.clear();
  const auto& vms = context.state().vms;
  scope.erase_deleted(vms, held_);
  scope.erase_deleted(vms, kept_);
  scope.for_each(vms, [&](const VmId& id, const VmState& vm) {
    const CachedDomain* domain = domains_.find(id);
    if (domain != nullptr && domain->devices) track(context, id, vm, *domain);
  });
}

void DeviceTracker::track(StepContext& context, const VmId& id, const VmState& vm,
                          const CachedDomain& domain) {
  const NodeBoot self = context.self_boot();
  const bool absent = domain.state == DomainState::absent;
  const RunningDevices& devices = domain.devices->devices;
  const bool on_this_node = std::ranges::any_of(
      vm.holders, [&](const auto& holder) { return holder.first.node == self.node; });
  ReportDevices report{id, vm.generation, {}, !on_this_node};
  if (on_this_node) {
    // The result of an operation brings its own copy of the saved devices (log_final_devices).
    if (!may_report_devices(vm, self) || (absent && vm.operation)) return;
    if (context.may_act()) held_.insert(id);
    report.changes = changes_between(vm.definition.running, devices);
    if (must_log_process(context.state(), vm, devices)) {
      report.changes[kMemoryKey] = devices.at(kMemoryKey);
    }
  } else if (!absent) {
    return;  // VmReporter first makes this node a holder
  } else if (!held_.contains(id)) {
    report.changes = late_changes(context.state(), id, self.node, devices);
  }
  if (are_devices_logged(context, report)) return forget_saved(context, id, domain);

  unlogged_.insert(id);
  unfinished_.add(id);
  if (on_this_node && domain.generation != vm.generation) {
    if (domains_.is_connected() && !domains_.is_querying(id)) domains_.query(context, id);
    return;
  }
  mark_unexplained_disks(report, *domain.devices);
  if (context.synced()) context.propose(std::move(report));
  // A snapshot revert starts a new QEMU, for which the hook removes the saved devices.
  if (domain.state == DomainState::paused_incoming && !domain.devices->saved) kept_.erase(id);
  if (!absent && (!kept_.contains(id) || kept_.at(id) != devices)) {
    kept_[id] = devices;
    context.emit(KeepDevices{id, devices});
  }
}

void DeviceTracker::forget_saved(StepContext& context, const VmId& id, const CachedDomain& domain) {
  if (!domain.devices->saved && !kept_.contains(id)) return;
  // The log of a node without quorum may be replaced by one that lacks the change.
  const ClusterState& state = context.state();
  if (!context.may_act() || view_blocker(state) || is_dead(state, context.self_boot()) ||
      !context.durable_everywhere(state.durable_floor)) {
    unfinished_.add(id);
    return;
  }
  context.emit(KeepDevices{id, std::nullopt, domain.state == DomainState::absent});
  kept_.erase(id);
  domains_.forget_saved_devices(id);
}

bool log_final_devices(StepContext& context, const VmId& id,
                       const std::optional<ObservedDevices>& saved) {
  const VmState& vm = context.state().vms.at(id);
  if (!saved || !vm.operation || !may_report_devices(vm, context.self_boot())) return true;
  // If a start failed before the hook ran, the devices are those of an earlier run.
  if (vm.operation->kind == VmOpKind::start && saved->started_by != vm.operation->id) return true;
  // So are those that a restore finds, unless the guest was running when the restore began.
  if (is_disk_job(vm.operation->kind) && !active_on(vm)) return true;
  ReportDevices report{id, vm.generation, changes_between(vm.definition.running, saved->devices)};
  if (are_devices_logged(context, report)) return true;
  mark_unexplained_disks(report, *saved);
  context.propose(std::move(report));
  return false;
}

}  // namespace clusterd
