#include "clusterd/engine/definition/device_tracker.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/core/queries.h"
#include "clusterd/engine/definition/devices.h"

namespace clusterd {

void DeviceTracker::reconcile(StepContext& context, bool dirty) {
  if (!dirty && unlogged_.empty() && !awaits_durability_) return;
  unlogged_.clear();
  awaits_durability_ = false;
  const auto& vms = context.state().vms;
  std::erase_if(held_, [&](const VmId& id) { return !vms.contains(id); });
  std::erase_if(kept_, [&](const auto& entry) { return !vms.contains(entry.first); });
  for (const auto& [id, domain] : domains_.domains()) {
    if (!domain.devices) continue;
    if (const auto vm = vms.find(id); vm != vms.end()) track(context, id, vm->second, domain);
  }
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
  } else if (!absent) {
    return;  // VmReporter first makes this node a holder
  } else if (!held_.contains(id)) {
    report.changes = late_changes(context.state(), id, self.node, devices);
  }
  if (report.changes.empty()) return forget_saved(context, id, domain);

  unlogged_.insert(id);
  if (on_this_node && domain.generation != vm.generation) {
    if (domains_.is_connected() && !domains_.is_querying(id)) domains_.query(context, id);
    return;
  }
  if (context.synced()) context.propose(std::move(report));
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
    awaits_durability_ = true;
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
  if (is_restore(vm.operation->kind) && !active_on(vm)) return true;
  DeviceChanges changes = changes_between(vm.definition.running, saved->devices);
  if (changes.empty()) return true;
  context.propose(ReportDevices{id, vm.generation, std::move(changes)});
  return false;
}

}  // namespace clusterd
