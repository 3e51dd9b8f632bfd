// Formats the backup part of the status.
#pragma once

#include <string>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns the problems, followed by the tables of VMs, repositories and open jobs. `now` is the
// time of the status.
[[nodiscard]] std::string format_backups(const BackupReport& backups, ClusterTime now, bool colour);

// Returns one line about the backups of the whole status, or nothing if there is no repository.
[[nodiscard]] std::string format_backup_summary(const StatusReport& status, bool colour);

// Returns a table of the checks of a restore test, or nothing if the job has none.
[[nodiscard]] std::string format_test_checks(const BackupJobReport& job);

}  // namespace clusterd::ctl
