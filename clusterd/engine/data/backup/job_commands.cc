#include "clusterd/engine/data/backup/job_commands.h"

#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/backup.h"

namespace clusterd {

std::variant<BackupCommandEntry, Notice> entry_for(const ClusterState& state,
                                                   const BackupCommand& request) {
  BackupTask task{request.kind, std::nullopt,  request.repository,
                  {},           request.point, request.point_name};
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
    // This job would wait until the VM is started.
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

OpId job_of_command(const ClusterState& state, std::uint64_t command) {
  for (const auto& [id, job] : state.backups.jobs) {
    if (job.requested && job.command == command) return id;
  }
  return {};
}

std::optional<ControlReply> job_reply(const ClusterState& state, const OpId& job, bool until_end) {
  const BackupState& backups = state.backups;
  if (const auto open = backups.jobs.find(job); open != backups.jobs.end()) {
    if (until_end) return std::nullopt;
    const BackupTask& task = open->second.task;
    return ControlReply{
        ReplyCode::done,
        {notice::backup_job_queued(job.str(), yaml_value(task.kind), subject_of(state, task))},
        job.str()};
  }
  for (const BackupOutcome& outcome : backups.finished) {
    if (outcome.job != job) continue;
    return ControlReply{outcome.result.error ? ReplyCode::rejected : ReplyCode::done,
                        describe_outcome(state, outcome), job.str()};
  }
  return ControlReply{ReplyCode::unknown, {notice::backup_job_forgotten(job.str())}, job.str()};
}

Notice job_progress(const ClusterState& state, const OpId& job) {
  const BackupJob& open = state.backups.jobs.at(job);
  if (!open.run) return notice::backup_job_waiting(job.str(), why_waiting(state, job));
  const BackupProgress& progress = open.run->progress;
  return notice::backup_job_progress(job.str(), yaml_value(open.task.kind),
                                     subject_of(state, open.task), Bytes{progress.done},
                                     Bytes{progress.total});
}

}  // namespace clusterd
