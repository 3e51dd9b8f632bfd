// Keeps DiskRecord::known in step with a VM's declaration and its run (docs/decisions/0128).
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Gives the disks at these sources the ids of the content that a restore or an activation has put
// there. Another disk of the VM that had one of these ids gets a new one. Call it before or after
// the VM's declaration or recorded changes name the sources. Ignores the id 0 and repeated ids.
void adopt_disk_ids(VmState& vm, const DiskIdsBySource& ids);

}  // namespace clusterd
