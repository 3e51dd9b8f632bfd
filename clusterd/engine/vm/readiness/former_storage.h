// Carries what is known about the storage of a disk from a deleted VM to the next VM that has the
// disk (R33), through ClusterState::former_storage.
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

}  // namespace clusterd
