// Translates between the values of the engine and those of the mover.
#pragma once

#include <functional>

#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/model/data/backup.h"

namespace clusterd::mover {

// Without a job's share, the bandwidth is the whole limit of the repository.
[[nodiscard]] Repository repository_of(const clusterd::Repository& declaration);
[[nodiscard]] Repository repository_of(const RepositoryAccess& access);

[[nodiscard]] BackupError error_of(FailureCode code);
[[nodiscard]] BackupResult failed_result(const Failure& failure);

// Runs the mover for a job that deletes a point, prunes, checks or copies, as run_request() does.
// Precondition: the job has one of these kinds.
[[nodiscard]] BackupResult run_repository_job(const RunBackupJob& job, MoverOptions options,
                                              const std::function<bool()>& cancelled);

}  // namespace clusterd::mover
