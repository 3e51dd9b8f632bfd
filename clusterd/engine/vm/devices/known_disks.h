// Keeps DiskRecord::known in step with a VM's declaration and its run (docs/decisions/0128).
#pragma once

#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Call this after the VM's declaration, its effective domain or the devices of its run have
// changed. Does nothing for a tombstone.
void update_known_disks(const ClusterState& state, VmState& vm);

// Like the above, when a run begins. Call it before VmDefinition::running is replaced.
void attach_known_disks(const ClusterState& state, VmState& vm);

// Passes the id of each disk from which the running guest was switched to its successor. `before`
// is VmDefinition::running before a report. Returns the targets whose exclusion from backups has
// ended, because the successor may be other data. Call update_known_disks() afterwards.
[[nodiscard]] std::vector<std::string> follow_switched_disks(VmState& vm, const Signatures& before);

// Records the files in an accepted report of `sender`, so that a renamed disk gets its id back.
void record_disk_files(ClusterState& state, NodeId sender, const ReportReadiness& report);

// Gives the disks at these sources the ids of the content that a restore or an activation has put
// there. Another disk of the VM that had one of these ids gets a new one. Call it before or after
// the VM's declaration or recorded changes name the sources. Ignores the id 0 and repeated ids.
void adopt_disk_ids(VmState& vm, const DiskIdsBySource& ids);

// Returns a warning for each disk to which `next` gives another target, so that it leaves its
// exclusion behind or gets the size of another disk.
[[nodiscard]] std::vector<Finding> check_retargeted_disks(const Configuration& current,
                                                          const Configuration& next);

}  // namespace clusterd
