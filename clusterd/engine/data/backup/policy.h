// Pure queries on the backup policies.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the VM's own policy, or else that of its profile. Returns nullptr if it has no backups.
[[nodiscard]] const BackupPolicy* backup_policy(const Configuration& config,
                                                const VmDeclaration& vm);
// Like the above. Also returns nullptr for a VM that is not declared.
[[nodiscard]] const BackupPolicy* backup_policy(const ClusterState& state, const VmId& vm);

// Returns the repository to which the policy's points are copied; empty if there is none.
[[nodiscard]] std::string copy_target(const Configuration& config, const BackupPolicy& policy);

// Returns the name of the task's VM, or that of its repository if it has no VM.
[[nodiscard]] std::string subject_of(const ClusterState& state, const BackupTask& task);

// Returns whether the task reads or writes the repository.
[[nodiscard]] inline bool uses_repository(const BackupTask& task, const std::string& repository) {
  return task.repository == repository || task.copy_to == repository;
}

// Returns the keys in which `after` keeps less than `before`, such as "keep.daily".
[[nodiscard]] std::vector<std::string> shortened_keys(const Retention& before,
                                                      const Retention& after);

// Returns whether a job of a running VM freezes its guest. A snapshot never requires that.
[[nodiscard]] Quiesce quiesce_for(const ClusterState& state, const BackupTask& task);

}  // namespace clusterd
