// Scans a repository for its points, and checks that this node can use it. Both calls block.
#pragma once

#include <functional>

#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/model/data/backup.h"

namespace clusterd::backup {

// Runs a job of the kind `scan`. It fails if a snapshot is unreadable, because the point of that
// snapshot would count as lost.
[[nodiscard]] BackupResult run_scan(const RunBackupJob& job, const mover::MoverOptions& options,
                                    const std::function<bool()>& cancelled);

// Reports the error `timed_out` after a minute, or once `stopping` returns true.
[[nodiscard]] RepositoryChecked check_repository(const CheckRepository& request,
                                                 const std::function<bool()>& stopping);

}  // namespace clusterd::backup
