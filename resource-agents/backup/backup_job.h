// The job that stores a restore point.
#pragma once

#include "clusterd/model/data/backup.h"
#include "resource-agents/backup/job_context.h"

namespace clusterd::backup {

// Blocks until the point is sealed or the job has failed. Posts GuestThawed and DisksRead as the
// port requires. The caller must afterwards call end_capture() for the job's directory.
[[nodiscard]] BackupResult run_backup(JobContext& context, const RunBackupJob& request);

}  // namespace clusterd::backup
