// Builds the request to the Backups port from the replicated state.
#pragma once

#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns how a job of this kind uses a declared repository.
[[nodiscard]] RepositoryAccess access_to(const ClusterState& state, const std::string& name,
                                         BackupJobKind kind);

// Returns the request for the running job `id`, without RunBackupJob::restore. Precondition: the
// job has no task_problem().
[[nodiscard]] RunBackupJob job_request(const ClusterState& state, const OpId& id);

}  // namespace clusterd
