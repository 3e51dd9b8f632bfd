// Queries on the devices with which VMs run (model/vm/definition.h, R31).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns true if one of the devices writes `disk`.
[[nodiscard]] bool writes_disk(const Signatures& devices, const std::string& disk);

// Returns how `found` differs from `known`. An optional device that is missing is no difference.
[[nodiscard]] DeviceChanges changes_between(const Signatures& known, const RunningDevices& found);

// Returns true if the devices on `host` are those of the VM's current run. That excludes the copy
// on the target of a migration until it is resumed, and both copies of a duplicate.
[[nodiscard]] bool may_report_devices(const VmState& vm, const NodeBoot& host);
// Returns true if the VM's last run ended with an earlier boot of `node`, and no start has
// succeeded or is in progress since.
[[nodiscard]] bool last_ran_on_lost_boot(const VmState& vm, NodeId node);
// Returns what `node` must report about the devices that it saved before it lost the VM: all
// changes if last_ran_on_lost_boot(), and otherwise the writable disks of which there is no record.
[[nodiscard]] DeviceChanges late_changes(const ClusterState& state, const VmId& id, NodeId node,
                                         const RunningDevices& saved);

// Returns the record of `disk` if the VM was switched away from it while it ran, or nullptr.
[[nodiscard]] const FormerDisk* find_outdated(const ClusterState& state, const VmId& id,
                                              const std::string& disk);

// Returns why the next start would use a disk that is outdated or that another VM may be writing,
// or nullopt. Its cost does not depend on the number of VMs.
[[nodiscard]] std::optional<Notice> disk_blocker(const ClusterState& state, const VmId& id,
                                                 const VmState& vm);

// Returns an error for each VM that `change` would return to an outdated disk without being forced,
// and a warning for each VM whose recorded changes it leaves in force or discards. An offer may
// change the rest of such a VM, because the home site cannot name this site's current disk.
[[nodiscard]] std::vector<Finding> check_outdated_disks(const ClusterState& state,
                                                        const ChangeConfiguration& change,
                                                        Purpose purpose);

}  // namespace clusterd
