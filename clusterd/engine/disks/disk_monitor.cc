#include "clusterd/engine/disks/disk_monitor.h"

#include <utility>

#include "clusterd/engine/core/queries.h"
#include "clusterd/engine/disks/disk_state.h"

namespace clusterd {

void DiskMonitor::on(StepContext&, const ReportDisks& event) {
  const auto watch = watches_.find(event.vm);
  if (watch == watches_.end() || watch->second.generation != event.generation) return;
  watch->second.observed = event.disks;
  unlogged_ = true;
}

void DiskMonitor::on(StepContext&, const LocksReleased& event) {
  if (!event.problem.empty()) releasing_.erase(event.vm);  // a later start tries again
  if (!event.problem.empty() || !event.blocklisted.empty()) results_[event.vm] = event;
}

void DiskMonitor::reconcile(StepContext& context, bool changed) {
  if (!context.synced()) return;
  if (changed) update_watches(context);
  if (changed || unlogged_) report_statuses(context);
  release_locks(context);
  report_releases(context);
}

void DiskMonitor::update_watches(StepContext& context) {
  const ClusterState& state = context.state();
  for (auto watch = watches_.begin(); watch != watches_.end();) {
    const auto vm = state.vms.find(watch->first);
    if (vm != state.vms.end() && may_report_disks(vm->second, context.self_boot())) {
      ++watch;
      continue;
    }
    context.emit(UnwatchDisks{watch->first});
    watch = watches_.erase(watch);
  }
  for (const ReplicaIndex::Vm& vm : context.index().vms) {
    if (vm.held == nullptr || !may_report_disks(*vm.state, context.self_boot())) continue;
    const Generation generation = vm.state->generation;
    const auto [watch, added] = watches_.try_emplace(vm.id);
    if (!added && watch->second.generation == generation) continue;
    watch->second = {generation, std::nullopt};
    releasing_.erase(vm.id);
    context.emit(WatchDisks{vm.id, generation, current_disks(state, vm.id)});
  }
}

void DiskMonitor::report_statuses(StepContext& context) {
  unlogged_ = false;
  const ClusterState& state = context.state();
  for (const auto& [vm, watch] : watches_) {
    // If a VM is active twice, its nodes must not overwrite each other's report in turn.
    if (!watch.observed || active_on(state.vms.at(vm)) != context.self_boot()) continue;
    const auto logged = state.disks.find(vm);
    const bool nothing_logged = logged == state.disks.end() || logged->second.disks.empty();
    if (nothing_logged && watch.observed->empty()) continue;
    if (!watch.observed->empty() && *watch.observed == current_disks(state, vm)) continue;
    context.propose(ReportDisks{vm, watch.generation, *watch.observed});
    unlogged_ = true;
  }
}

// A start is logged only while the VM has no other holder (R5), and ReportDisks is rejected while
// it is open. Every recorded client therefore belongs to a QEMU process that has ended.
void DiskMonitor::release_locks(StepContext& context) {
  for (const ReplicaIndex::Vm& vm : context.index().busy) {
    const auto& operation = vm.state->operation;
    if (!operation || operation->executor != context.self_boot()) continue;
    if (operation->kind != VmOpKind::start) continue;
    const auto logged = context.state().disks.find(vm.id);
    if (logged == context.state().disks.end()) continue;
    const VmDisks& previous = logged->second;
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
    const auto logged = state.disks.find(result.first);
    return logged == state.disks.end() || logged->second.released_by >= result.second.op;
  });
  for (const auto& [vm, result] : results_) context.propose(result);
}

}  // namespace clusterd
