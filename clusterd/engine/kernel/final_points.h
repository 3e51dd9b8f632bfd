// Decides when a switchover and the reversed replication may do without a comparison (D5).
#pragma once

#include <string>

#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether a stop of the VM is followed at once by the final delta of a switchover.
[[nodiscard]] bool stops_for_switchover(const ClusterState& state, const VmId& id);

// Records that the current disks of a plan's VM have the final point `name`, which may be empty.
void note_final_point(ClusterState& state, const VmId& id, const std::string& name);

// Discards the change record and the final point, because the disks may have other content now.
void forget_changes(ClusterState& state, const VmId& id);

// Returns the final point that the disks of a VM have since this site has handed them over, or an
// empty string.
[[nodiscard]] std::string handed_over_point(const ClusterState& state, const VmId& id);

// Returns the final point from which the open start of a VM boots, or an empty string. Only the
// first start counts, and only during the operation that has activated the disks.
[[nodiscard]] std::string starting_point(const ClusterState& state, const VmId& id);

}  // namespace clusterd
