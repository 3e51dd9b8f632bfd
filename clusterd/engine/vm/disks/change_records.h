// Keeps the change record of a VM from the end of one QEMU process until the next one runs.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the VM is backed up or replicated, and so may have dirty bitmaps.
[[nodiscard]] bool tracks_changes(const ClusterState& state, const VmId& id);

// Replaces the VM's record with that of a completed stop or migration. A record that exceeds
// kChangeRecordsLimit is dropped, which costs a full read. A quarter is reserved for migrations.
void keep_change_record(ClusterState& state, VmState& vm, VmOpKind kind,
                        const ChangeRecord& record);

}  // namespace clusterd
