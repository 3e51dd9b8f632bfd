// Carries what is known about the storage of a disk to the other VMs that have the disk, and from a
// deleted VM to the next one, through ClusterState::former_storage (R33).
#pragma once

#include <set>

#include "clusterd/engine/vm/readiness/needs.h"

namespace clusterd {

// Keeps the storage references of VMs that are about to be deleted, and the findings of different
// storage. The VMs must still be declared. Drops the oldest records beyond kFormerStorageLimit.
void keep_former_storage(ClusterState& state, const std::set<VmId>& deleted);

// Moves the records of the disks in `needs`, which are the VM's new needs, to the VM. For a
// <shareable/> disk, the knowledge of another VM that has the disk replaces the record. An identity
// that the VM has already is not replaced, and a standby VM discards the records. The VM must have
// no conclusions other than findings of different storage.
void inherit_former_storage(ClusterState& state, VmState& vm, const Needs& needs);

// Gives the VM's reference for each of its <shareable/> disks to the other VMs that have the disk.
// If that replaces different storage, their nodes are barred until they have compared again.
// O(VMs) for each such disk.
void share_storage(ClusterState& state, const VmId& id);

}  // namespace clusterd
