// What a fault-tolerant VM may have. Every combination that is not tested is rejected by name (F5).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the keys of the disks that a secondary must copy: those that the guest writes, except for
// the cloud-init seed, which a fault-tolerant guest only reads. Cannot fail.
[[nodiscard]] std::vector<std::string> replicated_disks(const VmDeclaration& vm);

// Returns whether the VM runs, or would start, with other devices than the declared ones (R31), or
// than those of its start. The XML of a run is dropped when it no longer describes the guest.
[[nodiscard]] inline bool has_changed_devices(const VmState& vm) {
  return !vm.definition.changes.empty() || !vm.live.ejected.empty() ||
         (is_replicable(vm) && vm.fault_tolerance->run->xml.size() == 0);
}

// Returns why the VM's devices permit no secondary, or nullopt. They may have changed, or the
// declaration may name another file than the running one. That can be the running file after its
// renaming, which a takeover would leave behind with outdated content (F4).
[[nodiscard]] std::optional<Notice> device_blocker(const ClusterState& state, const VmState& vm);

// Returns the errors of the fault-tolerant VMs in `next`, and warnings for each new one. A VM that
// is already declared as such does not need a capable node, so that an outage blocks no change.
// Takes O(changed and fault-tolerant VMs), or O(VMs) if a profile changes. Cannot fail.
[[nodiscard]] std::vector<Finding> check_fault_tolerance(const ClusterState& state,
                                                         const Configuration& next);

}  // namespace clusterd
