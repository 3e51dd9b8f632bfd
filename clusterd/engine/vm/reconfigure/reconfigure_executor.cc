#include "clusterd/engine/vm/reconfigure/reconfigure_executor.h"

#include <algorithm>

#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/reconfigure/apply_reconfigure.h"
#include "clusterd/engine/vm/reconfigure/change_rules.h"

namespace clusterd {

void ReconfigureExecutor::on(StepContext& context, const ReconfigurationEnded& event) {
  const auto begun = begun_.find(event.vm);
  if (begun == begun_.end()) return;
  begun->second = event;
  domains_.query(context, event.vm);
}

void ReconfigureExecutor::reconcile(StepContext& context,
                                    const std::function<bool(const VmId&)>& ends_capture) {
  if (!context.synced()) return;
  const ClusterState& state = context.state();
  std::erase_if(begun_, [&](const auto& one) {
    return one.second && !state.tasks.open.contains(TaskId{one.second->op});
  });
  for (const auto& [task_id, task] : state.tasks.open) {
    if (task.kind != TaskKind::reconfigure) continue;
    const VmId& id = *task.vm;
    const VmState& vm = state.vms.at(id);
    if (vm.live.task->executor != context.self_boot() || begun_.contains(id)) continue;
    if (!context.may_execute() || context.stopping() || !context.may_begin(task_id.entry)) continue;
    if (!is_changing_disks(vm) || !ends_capture(id)) begin(context, id, vm);
  }
  for (const auto& [id, result] : begun_) {
    if (result && (result->declined || is_observed(context, id))) context.propose(*result);
  }
}

// The declaration or the state of the VM may have changed since the intent.
void ReconfigureExecutor::begin(StepContext& context, const VmId& id, const VmState& vm) {
  const ClusterState& state = context.state();
  const Reconfiguration& task = *vm.live.task;
  const DeclaredChanges due = due_changes(state, id);
  const bool is_due = std::ranges::all_of(task.changes, [&](const auto& one) {
    return due.contains(one.first) && due.at(one.first) == one.second;
  });
  if (!is_due) {
    begun_[id] = ReconfigurationEnded{task.id, id, {}, true};
    return;
  }
  begun_[id] = std::nullopt;
  context.emit(DispatchReconfiguration{
      task.id, id, vm.name,
      state.config.domain_xml.at(vm_declaration(state, vm)->domain.xml).text(), task.changes,
      kReconfigureTimeout});
}

// The task of a guest that has stopped ends with the release of its holder, unless a migration
// waits for the task and so keeps the holder.
bool ReconfigureExecutor::is_observed(const StepContext& context, const VmId& id) const {
  const CachedDomain* domain = domains_.find(id);
  if (domain == nullptr || domains_.is_querying(id)) return false;
  const VmState& vm = context.state().vms.at(id);
  if (domain->state == DomainState::absent) return vm.operation && is_migration(vm.operation->kind);
  return !domain->devices ||
         changes_between(vm.definition.running, domain->devices->devices).empty();
}

}  // namespace clusterd
