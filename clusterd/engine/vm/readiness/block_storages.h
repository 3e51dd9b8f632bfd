// Maintains ClusterState::block_storages: the RBD pools and `luns` storages with heartbeats (R38).
//
// A node takes part once its readiness check has found a disk there, so one that was never given
// the storage does not report it as lost. Nothing is recorded below feature level 4.
#pragma once

#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Adds the storages in which the sender has just found disks of the reported VMs. Ignores the RBD
// pools beyond kMaxSharedFileSystems.
void add_block_storages(ClusterState& state, const ReportReadiness& report, NodeId sender);

// Does the same for all that the nodes have reported earlier. Takes O(VMs x nodes).
void find_block_storages(ClusterState& state);

// Gives an RBD heartbeat that a node cannot write the credentials of a VM that runs or starts,
// because those of a stopped VM may be outdated. It searches the VMs only if the entry reports such
// a heartbeat, or starts or checks a VM with other credentials for it.
void replace_unusable_credentials(ClusterState& state, const Body& body);

// Removes the storages that no longer have a heartbeat, or a disk of any VM. Replaces credentials
// that no VM has any longer. Returns whether that has made room for an RBD pool beyond the limit.
bool prune_block_storages(ClusterState& state);

}  // namespace clusterd
