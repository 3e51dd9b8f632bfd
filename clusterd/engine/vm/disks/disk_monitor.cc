#include "clusterd/engine/vm/disks/disk_monitor.h"

#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/disks/disk_state.h"

namespace clusterd {

void DiskMonitor::on(StepContext&, const ReportDisks& event) {
  const auto watch = watches_.find(event.vm);
  if (watch == watches_.end() || watch->second.generation != event.generation) return;
  watch->second.observed = event.disks;
  watch->second.qemu_hung = event.qemu_hung;
  watch->second.qemu_in_io = event.qemu_in_io;
  unlogged_.add(event.vm);
}

void DiskMonitor::on(StepContext&, const LocksReleased& event) {
  if (!event.problem.empty()) releasing_.erase(event.vm);  // a later start tries again
  if (!event.problem.empty() || !event.blocklisted.empty()) results_[event.vm] = event;
}

void DiskMonitor::reconcile(StepContext& context, const VmScope& changed) {
  if (!context.synced()) return;
  const VmTable& vms = context.state().vms;
  VmScope scope = unlogged_.take();
  scope.add(changed);
  if (context.state().feature_level >= kNfsReleaseLevel) scope.add(above_level_.take());
  for (const VmId& id : scope.deleted(vms, watches_)) unwatch(context, id);
  scope.for_each(vms, [&](const VmId& id, const VmState& vm) {
    if (!may_report_disks(vm, context.self_boot())) return unwatch(context, id);
    update_watch(context, id, vm.generation);
    // If a VM is active twice, its nodes must not overwrite each other's report in turn.
    if (active_on(vm) == context.self_boot()) report_statuses(context, id);
  });
  release_locks(context);
  report_releases(context);
}

void DiskMonitor::unwatch(StepContext& context, const VmId& vm) {
  if (watches_.erase(vm) > 0) context.emit(UnwatchDisks{vm});
}

void DiskMonitor::update_watch(StepContext& context, const VmId& vm, Generation generation) {
  const auto [watch, added] = watches_.try_emplace(vm);
  if (!added && watch->second.generation == generation) return;
  watch->second = {generation, std::nullopt};
  releasing_.erase(vm);
  context.emit(WatchDisks{vm, generation, current_disks(context.state(), vm),
                          is_qemu_hung(context.state(), vm)});
}

void DiskMonitor::report_statuses(StepContext& context, const VmId& vm) {
  const ClusterState& state = context.state();
  const auto& watch = watches_.at(vm);
  if (!watch.observed) return;
  DiskStatuses observed = *watch.observed;
  if (state.feature_level < kNfsReleaseLevel) {
    // The log omits the server. It is reported as soon as the level has been raised.
    for (auto& [name, disk] : observed) {
      if (!std::exchange(disk.nfs_server, {}).empty()) above_level_.add(vm);
    }
  }
  const WatchedDisks* logged = watched_disks(state, vm);
  const bool nothing_logged = logged == nullptr || logged->disks.empty();
  const bool disks_logged =
      observed.empty() ? nothing_logged : observed == current_disks(state, vm);
  const bool qemu_logged = watch.qemu_hung == is_qemu_hung(state, vm) &&
                           (!watch.qemu_hung || watch.qemu_in_io == logged->qemu_in_io);
  if (disks_logged && qemu_logged) return;
  context.propose(
      ReportDisks{vm, watch.generation, std::move(observed), watch.qemu_hung, watch.qemu_in_io});
  unlogged_.add(vm);
}

// A start is logged only while the VM has no other holder (R5), and ReportDisks is rejected while
// it is open. Every recorded client therefore belongs to a QEMU process that has ended.
void DiskMonitor::release_locks(StepContext& context) {
  for (const ReplicaIndex::Vm& vm : context.index().busy) {
    const auto& operation = vm.state->operation;
    if (!operation || operation->executor != context.self_boot()) continue;
    if (operation->kind != VmOpKind::start) continue;
    if (!vm.state->disks.watched) continue;
    const WatchedDisks& previous = *vm.state->disks.watched;
    const auto requested = releasing_.find(vm.id);
    if (requested != releasing_.end() && requested->second == previous.generation) continue;
    if (results_.contains(vm.id) || previous.released_by == operation->id) continue;
    if (!context.may_execute() || !context.may_begin(operation->id)) continue;
    ReleaseLocks request{vm.id, operation->id, {}};
    for (const auto& [name, disk] : previous.disks) {
      if (disk.client) request.clients.push_back(*disk.client);
    }
    if (request.clients.empty()) continue;
    releasing_[vm.id] = previous.generation;
    context.emit(std::move(request));
  }
}

void DiskMonitor::report_releases(StepContext& context) {
  const ClusterState& state = context.state();
  std::erase_if(results_, [&](const auto& result) {
    const WatchedDisks* logged = watched_disks(state, result.first);
    return logged == nullptr || logged->released_by >= result.second.op;
  });
  for (const auto& [vm, result] : results_) context.propose(result);
}

}  // namespace clusterd
