// The restore job: a whole restore, a rollback, or one of the two steps of an instant restore
// (model/data/restore.h and docs/design/backups.md#instant-restores).
#pragma once

#include "clusterd/model/data/backup.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

// Blocks until the job has ended. It destroys a guest that is active on this node, except in the
// second step of an instant restore. Precondition: `request.restore` is set.
[[nodiscard]] BackupResult run_restore(block::JobContext& context, const RunBackupJob& request);

}  // namespace clusterd::backup
