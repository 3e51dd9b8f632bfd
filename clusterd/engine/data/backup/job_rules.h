// The conditions under which a job may begin and continue, apart from its slots. The planner and
// `apply` use the same checks.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the id for a restore point or a snapshot that the current log entry begins.
[[nodiscard]] std::string new_point_id(const ClusterState& state);

// Returns why the task can never run with the current configuration, or nullopt.
[[nodiscard]] std::optional<Notice> task_problem(const ClusterState& state, const BackupTask& task);

// Returns why the disks of a declared VM cannot be read now, or nullopt.
[[nodiscard]] std::optional<Notice> read_blocker(const ClusterState& state, const VmId& id);

// Returns why a valid task cannot begin now on any node, or nullopt.
[[nodiscard]] std::optional<Notice> task_blocker(const ClusterState& state, const BackupTask& task);

// Returns why a VM that is meant to stay stopped, or fails to start, cannot be backed up, or
// nullopt.
[[nodiscard]] std::optional<Notice> stopped_vm_problem(const ClusterState& state,
                                                       const VmState& vm);

// Returns a VM whose restore waits for its job or whose guest runs from the repository, or nullptr.
[[nodiscard]] const VmState* restore_waiting_for(const ClusterState& state,
                                                 const std::string& repository);

// Returns whether the restore is in progress, or its VM cannot start before it is repeated. The
// record of any other restore only marks disks that no longer belong to that VM. Precondition: the
// VM has a restore record.
[[nodiscard]] bool needs_its_point(const ClusterState& state, const VmId& id);

// Returns whether a running backup of a stopped VM has proof that the guest has not run since the
// job began (D2). There is none while another attempt to start the VM is open.
[[nodiscard]] bool has_stayed_stopped(const ClusterState& state, const BackupJob& job);

// Returns how long the job may run, or for a restore, how long it may make no progress.
[[nodiscard]] Duration job_timeout(const ClusterState& state, const BackupTask& task);

// Returns whether a daemon on this boot can take a job.
[[nodiscard]] bool can_take_jobs(const ClusterState& state, const NodeBoot& host);

// Returns whether a running job has to make way (D7). The point of such a backup is not sealed,
// unless it was complete before.
[[nodiscard]] bool must_yield(const ClusterState& state, const BackupJob& job);

}  // namespace clusterd
