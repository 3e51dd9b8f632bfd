#include "clusterd/engine/vm/inventory/hook_guards.h"

#include <utility>

namespace clusterd {

HookGuards::HookGuards(std::set<VmId> on_disk, const ClusterState& state)
    : protected_(on_disk), ever_protected_(std::move(on_disk)) {
  for (const auto& [id, vm] : state.vms) ever_protected_.insert(id);
}

bool HookGuards::protect_new_vms(StepContext& context, const VmScope& changed) {
  const auto& vms = context.state().vms;
  unexamined_.add(changed);
  const VmScope scope = unexamined_.take();
  const std::size_t earlier_effects = context.effects().size();
  scope.for_each(vms, [&](const VmId& id, const VmState&) {
    if (!protected_.insert(id).second) return;
    ever_protected_.insert(id);
    context.emit(Protect{id});
  });
  // An operator may remove the file of a deleted VM, so create it again if the VM is declared
  // again.
  scope.erase_deleted(vms, protected_);
  return context.effects().size() != earlier_effects;
}

}  // namespace clusterd
