// The log entry handlers for the disks of running VMs, and pure queries on their result.
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

// Returns what was last logged about the disks of the VM, possibly by an earlier run, or nullptr.
[[nodiscard]] const WatchedDisks* watched_disks(const ClusterState& state, const VmId& id);

std::optional<Notice> on(ApplyContext& entry, const ReportDisks& body);
std::optional<Notice> on(ApplyContext& entry, const LocksReleased& body);

// Returns true if the VM is active on `host` and has no open operation.
[[nodiscard]] bool may_report_disks(const VmState& vm, const NodeBoot& host);
// Returns the status of the disks of the VM's current QEMU process. It is empty if the VM is not
// active, or if nothing has been reported since its last operation began. The VM must exist.
[[nodiscard]] const DiskStatuses& current_disks(const ClusterState& state, const VmId& id);
// Returns whether the VM's current QEMU process was reported as hung. The VM must exist.
[[nodiscard]] bool is_qemu_hung(const ClusterState& state, const VmId& id);
// Returns how long after a failure of its host the VM's locks would delay it, or nullopt if they
// may not expire. A lock that another node would release counts as 0. The VM must exist.
[[nodiscard]] std::optional<Duration> lock_lease(const ClusterState& state, const VmId& id);
// Adds what would happen to the VM's NFSv4 locks if its host and the nodes in `down` failed, as far
// as `forecasts` does not contain it yet.
void add_nfs_forecasts(const ClusterState& state, const VmId& id, const FlatSet<NodeId>& down,
                       std::vector<Notice>& forecasts);

// A failure to remove a lock is reported for this long.
inline constexpr Duration kReleaseAlarm{15 * 60 * 1000};

// Adds the problems of the VM's disks to its report. A running guest whose I/O fails or hangs, or
// whose QEMU hangs, is shown as unhealthy. That affects only the report.
void report_disks(const ClusterState& state, const VmId& id, ClusterTime now, VmReport& report);
// Adds an alarm for each problem of a lock. The alarm for an unhealthy VM covers the others.
void report_disk_alarms(StatusReport& report);

}  // namespace clusterd
