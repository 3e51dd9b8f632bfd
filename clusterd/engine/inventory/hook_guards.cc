#include "clusterd/engine/inventory/hook_guards.h"

#include <algorithm>
#include <utility>

namespace clusterd {

HookGuards::HookGuards(std::set<VmId> on_disk, const ClusterState& state)
    : protected_(on_disk), ever_protected_(std::move(on_disk)) {
  for (const auto& [id, vm] : state.vms) ever_protected_.insert(id);
}

void HookGuards::protect_new_vms(StepContext& context) {
  const auto& vms = context.state().vms;
  const auto same = [](const auto& vm, const VmId& id) { return vm.first == id; };
  if (std::equal(vms.begin(), vms.end(), protected_.begin(), protected_.end(), same)) return;
  for (const auto& [id, vm] : vms) {
    if (!protected_.insert(id).second) continue;
    ever_protected_.insert(id);
    context.emit(Protect{id});
  }
  // An operator may remove the file of a deleted VM, so create it again if the VM is declared
  // again.
  std::erase_if(protected_, [&](const VmId& id) { return !vms.contains(id); });
}

}  // namespace clusterd
