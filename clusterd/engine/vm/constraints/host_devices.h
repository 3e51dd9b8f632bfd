// Applies the rule that a host device or a fixed port serves one VM (exclusive_needs.h) to the
// devices that VMs really have, which may have been attached or detached while they ran (R31).
#pragma once

#include <optional>

#include "clusterd/model/config/relations.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns a copy of the configuration with the effective domain of each VM whose recorded changes
// alter its exclusive needs. Returns nullopt if there is no such VM. Takes O(VMs).
[[nodiscard]] std::optional<Configuration> with_changed_devices(const ClusterState& state);

// Returns the relations of all VMs, with these devices. Takes O(VMs).
[[nodiscard]] Relations relations_of(const ClusterState& state);
// Like the above, but exact only between `vm` and the VMs on `node`, and only reads those.
[[nodiscard]] Relations relations_on(const ClusterState& state, const VmId& vm, NodeId node);

// Returns a notice that names a host device or a port that both VMs need, or nullopt.
[[nodiscard]] std::optional<Notice> contested_need(const ClusterState& state, const VmId& vm,
                                                   const VmId& other);

}  // namespace clusterd
