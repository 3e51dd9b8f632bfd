// Backup jobs and restores as tasks (kernel/tasks.h).
#pragma once

#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

// A task that is one job, and has the id of that job.
extern const TaskType kJobTask;
// A restore or a merge. An instant restore has two jobs, and any restore waits without one.
extern const TaskType kRestoreTask;
extern const TaskType kSnapshotTask;  // the creation and the deletion

// Ends an open job that waits, and makes the executor end one that runs.
void cancel_job(ClusterState& state, const OpId& id, BackupError reason);

}  // namespace clusterd
