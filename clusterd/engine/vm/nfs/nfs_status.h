// The forecast of what happens to NFS locks after a failure, and the alarms about releases (R43).
#pragma once

#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

// What would happen to the lock on one NFSv4 disk.
struct NfsLockForecast {
  bool is_released = false;  // otherwise it remains for the lease, or may do so
  Notice text;
};

// Returns what happens to the lock of `host` on a disk with DiskLock::leased, if that host and the
// nodes in `down` fail, and no operator has to confirm it. Cannot fail.
[[nodiscard]] NfsLockForecast forecast_nfs_lock(const ClusterState& state, const NodeBoot& host,
                                                const DiskStatus& disk,
                                                const FlatSet<NodeId>& down = {});

// Adds a warning for each server that has refused a release, and for each release that fails.
void report_nfs_alarms(const ClusterState& state, ClusterTime now, std::vector<Notice>& alarms);

}  // namespace clusterd
