// Reports the condition of backups, restore tests and repositories, and raises their alarms.
//
// Lateness is derived from the declared policy and the last success alone. It therefore shows even
// if no job has ever started or failed.
#pragma once

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// A freeze normally takes less than a second.
inline constexpr Duration kFreezeAlarmAfter{60'000};

// Returns the backup part of the status. Unless `synced`, nothing is reported as ok or pending.
[[nodiscard]] BackupReport report_backups(const ClusterState& state, bool synced, ClusterTime now);

// Appends the alarms for `report.backups` to `report.alarms`, the most severe first.
void report_backup_alarms(StatusReport& report);

// Completes `report.coverage` from `report.backups` and `report.vms`.
void report_backup_coverage(StatusReport& report);

}  // namespace clusterd
