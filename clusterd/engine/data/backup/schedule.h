// When scheduled jobs are due. The schedule is derived from the replicated outcomes, so it follows
// a VM to any node and survives the loss of the coordinator.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/config/time_window.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns a declared window in terms of the cluster time, or nullopt if `text` is empty. The result
// refers to `state`.
[[nodiscard]] std::optional<TimeWindow> window_of(const ClusterState& state,
                                                  const std::string& text);

// The next job of one series. It refers to the state from which it was computed.
struct ScheduledJob {
  BackupTask task;
  ClusterTime due;                   // includes the backoff after a failure, but not the window
  Duration interval;                 // zero for a copy, which follows each backup
  std::optional<TimeWindow> window;  // nullopt: any time

  // Returns the first time, from `now` on, at which the job is due and its window is open.
  [[nodiscard]] ClusterTime earliest(ClusterTime now) const;
};

// Returns the next job of the series to which `task` belongs, or nullopt if none is scheduled.
// Reads only the task's kind and VM or, if it has no VM, its repository. Ignores open jobs.
[[nodiscard]] std::optional<ScheduledJob> next_job(const ClusterState& state,
                                                   const BackupTask& task);

// Returns the next job of every series. Takes O(VMs with backups + repositories).
[[nodiscard]] std::vector<ScheduledJob> scheduled_jobs(const ClusterState& state);

// Returns when the VM's next backup may begin, regardless of free slots; nullopt if none is
// scheduled.
[[nodiscard]] std::optional<ClusterTime> next_backup(const ClusterState& state, const VmId& vm);

// Returns how long a series pauses after a job that ended with `error`. `failures` includes that
// job.
[[nodiscard]] Duration retry_delay(const ClusterState& state, const BackupTask& task,
                                   BackupError error, std::uint32_t failures);

}  // namespace clusterd
