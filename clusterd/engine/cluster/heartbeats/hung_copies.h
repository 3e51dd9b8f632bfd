// A mirror's local disk that hangs counts as a lost storage (M9). That storage is named by the path
// under which the VM has the mirror as a disk. None of these queries can fail.
#pragma once

#include <string>
#include <vector>

#include "clusterd/engine/cluster/heartbeats/storage_loss.h"

namespace clusterd {

// Returns the path of a disk of the VM whose copy on the node hangs, or nullptr. The result points
// into `vm`.
[[nodiscard]] const std::string* hung_mirror_disk(const ClusterState& state, const VmState& vm,
                                                  NodeId node);

// Returns the name of a mirror whose copy on the node hangs, or nullptr. The result points into
// `state`.
[[nodiscard]] const std::string* hung_mirror(const ClusterState& state, NodeId node);

// Returns a loss for each hung copy that a VM of the node uses, and whose peer is known to work.
// Takes O(mirrors).
[[nodiscard]] std::vector<StorageLoss> hung_copy_losses(const ClusterState& state, NodeId node);

}  // namespace clusterd
