// The changes to DiskRecord::restore when a restore ends. Each function records the outcome in
// the history and in the task, and may erase the VM's record.
#pragma once

#include <set>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Marks the disks as whole, and erases the restores of all VMs that become obsolete.
void forget_partial_disks(ClusterState& state, const std::set<std::string>& disks);

// Records that a restore of this many disks of `point` has found the repository damaged. Does
// nothing if the repository is not declared.
void record_damage(ClusterState& state, const std::string& repository, const std::string& point,
                   std::size_t disks);

// Records that `node` has written all destinations, so that the VM may start again.
void complete_restore(ClusterState& state, const VmId& id, NodeId node);

// Records a failure. The disks stay partial unless they are `untouched`. The second part of an
// instant restore waits for another attempt instead.
void fail_restore(ClusterState& state, const VmId& id, const Notice& reason, bool untouched);

// Ends an instant restore that waits for its merge, so that its point and its overlays are never
// written to the disks. The disks stay partial. Precondition: the VM has no holder.
void abandon_merge(ClusterState& state, const VmId& id, const Notice& reason);

// Call this when replication takes over the disks of a VM that has no holder. No restore of their
// former content continues, they no longer count as partly restored, and a disk that an
// earlier run has missed (R31) no longer blocks a start.
// If only the disks `written` are replaced, any other one that was partly written stays so.
void note_replaced_disks(ClusterState& state, const VmId& id,
                         const std::set<std::string>* written = nullptr);

// Is called if the guest runs after a restore job has ended. A job writes only after it has ended
// the guest, so a guest that was running before the job proves that the disks are untouched.
void note_surviving_guest(ClusterState& state, const VmId& id);

// Names `disks` in the history, and later in the result of the VM's restore. Ignores a disk that
// the restore does not write.
void record_larger_disks(ClusterState& state, const VmId& id, NodeId node,
                         const LargerDisks& disks);

}  // namespace clusterd
