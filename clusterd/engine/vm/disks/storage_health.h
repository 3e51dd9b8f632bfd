// Whether the storage of a VM works on a node, according to the heartbeats, the I/O of its guest
// and the readiness checks. The VM and the node must exist. No function can fail.
#pragma once

#include <cstdint>

#include "clusterd/model/state.h"

namespace clusterd {

enum class StorageHealth : std::uint8_t {
  sound,    // the VM uses a storage with heartbeats, all such heartbeats work, and nothing hangs
  hung,     // the node has lost a storage of the VM, or has_disk_problem() holds
  unknown,  // no problem was reported, but no heartbeat shows that the storage works
};

[[nodiscard]] StorageHealth storage_health(const ClusterState& state, const VmId& vm, NodeId node);

// Returns whether the guest's I/O on the node hangs, fails or has paused it, or whether the node's
// check of one of its disks hangs or ends with an I/O error. This does not depend on heartbeats.
[[nodiscard]] bool has_disk_problem(const ClusterState& state, const VmId& vm, NodeId node);

}  // namespace clusterd
