// Maintains ClusterState::shared_file_systems, the storages with automatic heartbeats (R38).
//
// A file system counts only when the readiness checks of two nodes have proven that they have the
// same disk in it (R33). A local directory or a copy therefore never gets a heartbeat.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Adds the file systems that `node` has just proven to share through the disks of this VM. Ignores
// those beyond kMaxSharedFileSystems, and a VM with OCF resources, whose mounts come and go.
void add_shared_file_systems(ClusterState& state, const VmState& vm, NodeId node);

// Moves a heartbeat file that a node cannot use to the directory of an active VM, because that of a
// stopped VM may have been renamed or removed. Takes O(nodes) for each file system that works.
void move_unusable_heartbeats(ClusterState& state);

// Removes the file systems in which no VM has a disk any longer. If only the directory of the
// heartbeat file is unused, and may therefore be deleted, that of another disk replaces it.
void prune_shared_file_systems(ClusterState& state);

}  // namespace clusterd
