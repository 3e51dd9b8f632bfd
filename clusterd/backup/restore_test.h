// The restore test: boots a copy of a VM from a restore point, and runs the VM's health checks
// against it (docs/design/backups.md#isolated-tests).
#pragma once

#include "clusterd/model/data/backup.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

// Reads the point's data if the request asks for that, runs the test, and removes the copy. The
// error is test_failed if the copy stops or fails a check. Other errors are not caused by the
// guest. A result without an error may contain checks that were not run.
[[nodiscard]] BackupResult run_restore_test(block::JobContext& context,
                                            const RunBackupJob& request);

}  // namespace clusterd::backup
