// The domain with which a VM starts next: its declaration with the recorded changes (R31).
#pragma once

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

// Returns the facts of `declaration`, which must be that of `vm`, with the disks, devices and size
// that were changed while the VM ran. It copies and computes nothing. DomainFacts::xml remains the
// key of the declared text, so it does not show whether the devices have changed.
[[nodiscard]] inline const DomainFacts& effective_domain(const VmState& vm,
                                                         const VmDeclaration& declaration) {
  return vm.definition.effective ? *vm.definition.effective : declaration.domain;
}

// Like the above, but looks up the declaration. Returns nullptr for a tombstone.
[[nodiscard]] inline const DomainFacts* effective_domain(const ClusterState& state,
                                                         const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  return declaration == nullptr ? nullptr : &effective_domain(vm, *declaration);
}

}  // namespace clusterd
