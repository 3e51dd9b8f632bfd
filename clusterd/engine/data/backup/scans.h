// Scans compare the records of the VMs with the points that a repository really has (J2).
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Completes the request for a running scan.
void prepare_scan(const ClusterState& state, const BackupJob& job, RunBackupJob& request);

// Records what a successful scan has found. `job` is no longer open. A VM whose newest point is
// missing gets its next backup or copy at once. Returns a notice if points have vanished.
[[nodiscard]] std::optional<Notice> record_scan(ClusterState& state, const BackupJob& job,
                                                const RepositoryScan& scan);

// Records that a job has ended which may have removed points, so that no scan takes that for a
// loss.
void record_removals(ClusterState& state, const BackupOutcome& outcome);

// Makes `remaining` count as the last backup of a VM whose newest point no longer exists.
// Precondition: the record has a successful backup.
void fall_back_to(const ClusterState& state, VmBackups& record,
                  const std::optional<RemainingPoint>& remaining);

// Returns the id of the VM's point that the status relies on in the repository, or an empty string.
[[nodiscard]] std::string relied_point(const VmBackups& record, const std::string& repository);

}  // namespace clusterd
