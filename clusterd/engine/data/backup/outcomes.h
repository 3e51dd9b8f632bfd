// The records of jobs that have ended.
#pragma once

#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the series in which the outcome of the task counts, or nullptr if there is none. A job in
// another repository than that of the VM's policy does not count.
[[nodiscard]] const BackupSeries* series_of(const ClusterState& state, const BackupTask& task);

// Removes an open job, and returns its outcome. That is also recorded in the job's series, in its
// task and in the history.
BackupOutcome close_job(ClusterState& state, OpId id, BackupResult result);

// Returns the outcome for operators. The first notice is the result, and the others are warnings.
[[nodiscard]] std::vector<Notice> describe_outcome(const ClusterState& state,
                                                   const BackupOutcome& outcome);

// Adapts the records to a new configuration. The outcomes of a repository that a policy no longer
// names, or that has moved, prove nothing about the protection of the VM, and are dropped.
void update_backup_records(ClusterState& state);

// Schedules the automatic tests of the declared policies, once the feature level has them.
void begin_auto_tests(ClusterState& state);

// Returns whether a job has failed. One that was cancelled or preempted has not.
[[nodiscard]] bool is_job_failure(const BackupResult& result);
// Returns how a job counts as a task.
[[nodiscard]] TaskOutcome task_outcome(const BackupResult& result);

// Returns the notice about `result.difference`, which must be set. `vm` is the VM's name.
[[nodiscard]] Notice describe_difference(const std::string& vm, const BackupResult& result);

}  // namespace clusterd
