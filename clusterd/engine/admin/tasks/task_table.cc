#include "clusterd/engine/admin/tasks/task_table.h"

#include <algorithm>
#include <map>
#include <utility>

#include "clusterd/engine/admin/tasks/vm_command_tasks.h"
#include "clusterd/engine/data/backup/apply_backups.h"
#include "clusterd/engine/data/backup/job_tasks.h"
#include "clusterd/engine/data/plan_tests/apply_site_tests.h"
#include "clusterd/engine/data/restore/apply_restore.h"
#include "clusterd/engine/data/sites/operation_tasks.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/engine/placement/secondaries/apply_secondaries.h"
#include "clusterd/engine/vm/mirrors/mirror_tasks.h"
#include "clusterd/engine/vm/reconfigure/apply_reconfigure.h"
#include "clusterd/engine/vm/volumes/disk_moves.h"
#include "clusterd/engine/vm/volumes/volume_jobs.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

void forget_one_task(std::vector<Task>& ended) {
  std::map<TaskKind, std::size_t> counts;
  for (const Task& task : ended) ++counts[task.kind];
  const auto most = std::ranges::max_element(counts, {}, [](auto& one) { return one.second; });
  ended.erase(std::ranges::find(ended, most->first, &Task::kind));
}

// Work can vanish without a result, for example with the node that executed it.
void end_task(ClusterState& state, Task task) {
  if (!task.result) {
    task.result = {TaskOutcome::failed,
                   {notice::task_interrupted(yaml_value(task.kind), task.subject)}};
  }
  if (task.timed_out && task.result->outcome >= TaskOutcome::failed) {
    task.result->outcome = TaskOutcome::failed;
    task.result->notices.push_back(task_notice(notice::task_timed_out, task));
  }
  task.deadline.reset();
  task.overdue = false;
  task.ended = state.time;
  if (state.tasks.ended.size() >= kEndedTaskLimit) forget_one_task(state.tasks.ended);
  state.tasks.ended.push_back(std::move(task));
}

bool is_cancelling(const Task& task) {
  return task.status->activity == TaskActivity::cancelling;
}

}  // namespace

const TaskType& type_of(TaskKind kind) {
  using enum TaskKind;
  switch (kind) {
    case backup:
    case restore_test:
    case delete_point:
    case copy:
    case prune:
    case check:
    case scan:
      return kJobTask;
    case restore:
    case merge:
    case revert:
      return kRestoreTask;
    case snapshot:
    case delete_snapshot:
      return kSnapshotTask;
    case plan_test:
      return kPlanTestTask;
    case switchover:
    case takeover:
    case failover:
    case resume:
    case reprotect:
    case failback:
      return kPlanOperationTask;
    case reconfigure:
      return kReconfigureTask;
    case migration:
      return kMigrationTask;
    case start:
    case stop:
    case restart:
      return kVmCommandTask;
    case resync:
      return kResyncTask;
    case verify:
      return kVerifyTask;
    case create_volume:
    case delete_volume:
    case grow_volume:
      return kVolumeTask;
    case move_disk:
      return kMoveTask;
    case protect:
      return kProtectTask;
    case drain:
      break;
  }
  return kDrainTask;
}

void settle_tasks(ClusterState& state, bool renew_deadlines) {
  withdraw_impossible_restores(state);
  settle_reconfigurations(state);
  settle_backups(state);
  settle_clones(state);
  settle_moves(state);
  settle_site_tests(state);
  settle_migration_tasks(state);
  auto& open = state.tasks.open;
  for (auto next = open.begin(); next != open.end();) {
    const auto current = next++;
    Task& task = current->second;
    std::optional<TaskObservation> seen = type_of(task.kind).observe(state, task);
    if (!seen) {
      end_task(state, std::move(open.extract(current).mapped()));
    } else if (task.status != seen->status || renew_deadlines) {
      task.status = std::move(seen->status);
      if (is_cancelling(task)) seen->limit = kTaskCancelLimit;
      task.deadline = seen->limit ? std::optional(state.time + *seen->limit) : std::nullopt;
      task.overdue = false;
    }
  }
}

std::vector<ExpireTask> plan_expiries(const ClusterState& state, ClusterTime now,
                                      std::optional<ClusterTime>& next) {
  std::vector<ExpireTask> expired;
  if (state.tasks.open.empty() || view_blocker(state)) return expired;
  for (const auto& [id, task] : state.tasks.open) {
    if (!task.deadline || task.overdue) continue;
    if (*task.deadline <= now) {
      expired.push_back({id});
    } else {
      keep_earliest(next, *task.deadline);
    }
  }
  return expired;
}

std::optional<Notice> on(ApplyContext& entry, const CancelTaskEntry& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  const Task* task = find_task(state, body.task);
  if (task == nullptr) return notice::task_unknown(body.task.str());
  if (task->ended) return notice::task_already_ended(body.task.str());
  if (!is_cancelling(*task)) {
    if (auto rejection = type_of(task->kind).cancel(state, *task, CancelCause::command)) {
      return rejection;
    }
    record(state, EventKind::command, task->status->node, task->vm,
           task_notice(notice::task_cancelling, *task));
    demand_durable(state);
  }
  entry.task = body.task;
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ExpireTask& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (auto blocker = view_blocker(state)) return blocker;
  Task* task = find_open_task(state, body.task);
  if (task == nullptr || task->overdue || !task->deadline || state.time < *task->deadline) {
    return notice::task_entry_stale();
  }
  std::optional<Notice> refusal;
  task->overdue = task->timed_out || is_cancelling(*task);
  if (!task->overdue) refusal = type_of(task->kind).cancel(state, *task, CancelCause::deadline);
  if (task->overdue || refusal) {
    task->overdue = true;
    record(state, EventKind::alarm, task->status->node, task->vm,
           task_notice(notice::alarm_task_overdue, *task, refusal));
    return std::nullopt;
  }
  task->timed_out = true;
  task->deadline = state.time + kTaskCancelLimit;
  record(state, EventKind::alarm, task->status->node, task->vm,
         task_notice(notice::task_timed_out, *task));
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const EndTask& body) {
  if (synced_member(entry.state, entry.sender) == nullptr) return notice::sender_not_synced();
  Task* task = find_open_task(entry.state, body.task);
  if (task == nullptr) return notice::task_entry_stale();
  if (task->kind != TaskKind::drain && !followed_command(task->kind) &&
      !awaits_moved_start(*task)) {
    return notice::task_entry_stale();
  }
  task->result = body.result;
  return std::nullopt;
}

}  // namespace clusterd
