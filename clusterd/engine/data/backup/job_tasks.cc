#include "clusterd/engine/data/backup/job_tasks.h"

#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/backup/outcomes.h"
#include "clusterd/engine/data/backup/plan_backups.h"
#include "clusterd/engine/data/restore/restore_job.h"
#include "clusterd/engine/data/restore/restore_status.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

BackupError error_for(CancelCause cause) {
  return cause == CancelCause::command ? BackupError::cancelled : BackupError::timed_out;
}

TaskObservation job_observation(const ClusterState& state, const BackupJob& job) {
  if (!job.run) return {{TaskActivity::queued}, kLongTaskLimit};
  const BackupRun& run = *job.run;
  const TaskActivity activity = run.cancelled ? TaskActivity::cancelling : TaskActivity::running;
  // The executor ends any job but a restore at this limit, and the result takes a moment.
  const Duration limit = job_timeout(state, job.task);
  return {{activity, {}, run.executor.node, run.progress.done, run.progress.total},
          limit + kTaskCancelLimit};
}

std::optional<TaskObservation> observe_job(const ClusterState& state, const Task& task) {
  const auto job = state.backups.jobs.find(task.id.entry);
  if (job == state.backups.jobs.end()) return std::nullopt;
  return job_observation(state, job->second);
}

std::optional<Notice> cancel_job_task(ClusterState& state, const Task& task, CancelCause cause) {
  cancel_job(state, task.id.entry, error_for(cause));
  return std::nullopt;
}

Notice job_progress(const Task& task, const BackupJob& job) {
  const BackupProgress& progress = job.run->progress;
  return notice::backup_job_progress(task.id.str(), yaml_value(job.task.kind), task.subject,
                                     Bytes{progress.done}, Bytes{progress.total});
}

Notice describe_job(const ClusterState& state, const Task& task, ClusterTime) {
  const BackupJob& job = state.backups.jobs.at(task.id.entry);
  if (job.run) return job_progress(task, job);
  return notice::backup_job_waiting(task.id.str(), why_waiting(state, task.id.entry));
}

std::optional<TaskObservation> observe_snapshot(const ClusterState& state, const Task& task) {
  if (auto seen = observe_job(state, task)) return seen;
  // The client's next command could be rejected while the operation is being closed.
  const auto vm = state.vms.find(*task.vm);
  if (vm == state.vms.end() || !task.status || !task.status->node) return std::nullopt;
  const auto& operation = vm->second.operation;
  if (!operation || operation->kind != VmOpKind::restore_cleanup || operation->unknown) {
    return std::nullopt;
  }
  return TaskObservation{{TaskActivity::running, "finishing", operation->executor.node},
                         kBlockedTaskLimit};
}

std::optional<Notice> cancel_snapshot(ClusterState& state, const Task& task, CancelCause cause) {
  if (!state.backups.jobs.contains(task.id.entry)) return notice::task_is_finishing(task.id.str());
  return cancel_job_task(state, task, cause);
}

Notice describe_snapshot(const ClusterState& state, const Task& task, ClusterTime now) {
  const auto job = state.backups.jobs.find(task.id.entry);
  if (job == state.backups.jobs.end()) return task.result->notices.front();
  if (!job->second.run) return describe_job(state, task, now);
  return (task.kind == TaskKind::snapshot ? notice::snapshot_creating : notice::snapshot_deleting)(
      task.subject, job->second.task.point_name);
}

// Returns the operation in which a restore writes the disks of the VM or cleans up, or nullptr.
const VmOperation* restore_operation(const ClusterState& state, const Task& task) {
  const auto vm = state.vms.find(*task.vm);
  if (vm == state.vms.end() || !vm->second.operation) return nullptr;
  const VmOperation& operation = *vm->second.operation;
  // A cleanup follows a result. Without one, it belongs to an earlier restore.
  if (operation.kind == VmOpKind::restore_cleanup && !task.result) return nullptr;
  const bool restores = is_disk_job(operation.kind) && operation.kind != VmOpKind::snapshot;
  return restores ? &operation : nullptr;
}

const BackupJob* restore_job(const ClusterState& state, const Task& task) {
  const VmOperation* operation = restore_operation(state, task);
  const auto& jobs = state.backups.jobs;
  const auto job = operation != nullptr ? jobs.find(operation->id) : jobs.end();
  return job == jobs.end() ? nullptr : &job->second;
}

std::optional<TaskObservation> observe_restore(const ClusterState& state, const Task& task) {
  const VmRestore* restore = find_restore(state, *task.vm);
  if (restore != nullptr && restore->task != task.id.entry) return std::nullopt;
  const char* phase = restore != nullptr && restore->overlay_node ? "merging" : "writing";
  if (const BackupJob* job = restore_job(state, task)) {
    TaskObservation seen = job_observation(state, *job);
    seen.status.phase = phase;
    return seen;
  }
  // The client's next command would be rejected while the operation is being closed.
  const VmOperation* operation = restore_operation(state, task);
  if (operation != nullptr && !(task.result && operation->unknown)) {
    return TaskObservation{{TaskActivity::running, "finishing", operation->executor.node},
                           kBlockedTaskLimit};
  }
  if (task.result || restore == nullptr || !restore->waiting) return std::nullopt;
  return TaskObservation{{TaskActivity::queued, phase}, kLongTaskLimit};
}

// A merge that is cancelled is repeated later as another task, so no write of the guest is lost.
std::optional<Notice> cancel_restore(ClusterState& state, const Task& task, CancelCause cause) {
  const std::string id = task.id.str();
  if (const VmOperation* operation = restore_operation(state, task)) {
    if (restore_job(state, task) == nullptr) return notice::task_is_finishing(id);
    cancel_job(state, operation->id, error_for(cause));
  } else if (!withdraw_restore(state, *task.vm)) {
    if (cause == CancelCause::command) return notice::task_holds_writes(id, task.subject);
    report_result(state, task.id, TaskOutcome::failed,
                  {notice::progress_restore(task.subject, overlay_blocker(state, *task.vm))});
  }
  return std::nullopt;
}

Notice describe_restore(const ClusterState& state, const Task& task, ClusterTime now) {
  const BackupJob* job = restore_job(state, task);
  if (job != nullptr && job->run->progress.total != 0) return job_progress(task, *job);
  return notice::progress_restore(task.subject, restore_progress(state, *task.vm, now));
}

}  // namespace

const TaskType kJobTask{observe_job, cancel_job_task, describe_job};
const TaskType kSnapshotTask{observe_snapshot, cancel_snapshot, describe_snapshot};
const TaskType kRestoreTask{observe_restore, cancel_restore, describe_restore};

void cancel_job(ClusterState& state, const OpId& id, BackupError reason) {
  BackupJob& job = state.backups.jobs.at(id);
  if (job.run) {
    job.run->cancelled = reason;
  } else {
    close_job(state, id, {reason});
  }
}

}  // namespace clusterd
