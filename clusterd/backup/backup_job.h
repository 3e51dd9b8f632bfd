// The job that stores a restore point.
#pragma once

#include "clusterd/ports/backups.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

struct BackupHooks {
  std::function<void(BackupEvent)> post;  // is called on any thread
  std::function<bool()> may_seal;         // returns true after SealPoint
};

// Blocks until the point is sealed or the job has failed. Posts GuestThawed and DisksRead as the
// port requires. The caller must afterwards call end_capture() for the job's directory.
[[nodiscard]] BackupResult run_backup(block::JobContext& context, const RunBackupJob& request,
                                      const BackupHooks& hooks);

}  // namespace clusterd::backup
