#include "clusterd/engine/data/backup/job_commands.h"

#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/backup.h"

namespace clusterd {

std::variant<BackupCommandEntry, Notice> entry_for(const ClusterState& state,
                                                   const BackupCommand& request) {
  BackupTask task{request.kind, std::nullopt,  request.repository,
                  {},           request.point, request.point_name};
  if (request.damaged) return BackupCommandEntry{.task = task, .damaged = true};
  if (request.vm.empty()) return BackupCommandEntry{task};
  task.vm = vm_by_name(state, request.vm);
  // The points of a VM that is no longer declared are known only by its UUID.
  const auto uuid = Uuid::parse(request.vm);
  if (!task.vm && uuid && task.kind == BackupJobKind::delete_point) task.vm = VmId{*uuid};
  if (!task.vm) return notice::unknown_vm(request.vm);
  const BackupPolicy* policy = backup_policy(state, *task.vm);
  if (task.repository.empty()) {
    if (policy == nullptr) return notice::backup_no_policy(request.vm);
    task.repository = policy->repository;
  }
  if (task.kind == BackupJobKind::copy) {
    if (policy != nullptr) task.copy_to = copy_target(state.config, *policy);
    if (task.copy_to.empty()) return notice::backup_no_copy_target(request.vm);
  }
  if (task.kind == BackupJobKind::backup) {
    // This job would wait until the VM returns to this site, or is started.
    if (is_away(state, *task.vm)) return plan_blocker(state, *task.vm).value();
    if (auto problem = stopped_vm_problem(state, state.vms.at(*task.vm))) return *problem;
  }
  return BackupCommandEntry{task};
}

std::variant<BackupCommandEntry, Notice> entry_for(const ClusterState& state,
                                                   const CancelBackup& request) {
  BackupCommandEntry entry{{}, request.job};
  if (request.vm.empty()) return entry;
  entry.task.vm = vm_by_name(state, request.vm);
  if (!entry.task.vm) return notice::unknown_vm(request.vm);
  return entry;
}

}  // namespace clusterd
