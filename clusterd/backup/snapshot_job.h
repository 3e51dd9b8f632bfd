// The jobs that create a snapshot, delete it, or revert a VM to it (V14). QEMU does the work while
// the guest runs, and qemu-img otherwise. Both keep it inside a qcow2 image, or let Ceph keep it.
#pragma once

#include "clusterd/backup/backup_job.h"

namespace clusterd::backup {

// Blocks until the job has ended. Posts GuestThawed as the port requires. A creation that fails
// removes what it has made, as far as it can. Precondition: `request.snapshot` is set.
[[nodiscard]] BackupResult run_snapshot_job(block::JobContext& context, const RunBackupJob& request,
                                            const BackupHooks& hooks);

}  // namespace clusterd::backup
