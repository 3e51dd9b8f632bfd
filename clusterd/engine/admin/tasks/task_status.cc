#include "clusterd/engine/admin/tasks/task_status.h"

#include <algorithm>

#include "clusterd/engine/admin/tasks/task_table.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

TaskReport report_without_detail(const ClusterState& state, const LocalView& local,
                                 const Task& task) {
  TaskReport report{task, {}, type_of(task.kind).counts_vms, {}};
  TaskStatus& status = report.task.status ? *report.task.status : report.task.status.emplace();
  if (status.node) report.node = node_name(state, *status.node);
  // The progress of a migration is not logged.
  const auto copy = task.vm ? local.copies.find(*task.vm) : local.copies.end();
  if (copy == local.copies.end() || task.ended) return report;
  const VmOperation* live = task.kind == TaskKind::migration ? migration_of(state, task) : nullptr;
  if (copy->second.op == (live != nullptr ? live->id : task.id.entry)) {
    status.total = copy->second.total;
    status.done = status.total - std::min(copy->second.left, status.total);
  }
  return report;
}

}  // namespace

TaskReport report_task(const ClusterState& state, const LocalView& local, const Task& task,
                       ClusterTime now) {
  TaskReport report = report_without_detail(state, local, task);
  if (!task.ended) report.detail = task_progress(state, task.id, now);
  return report;
}

std::vector<TaskReport> report_tasks(const ClusterState& state, const LocalView& local,
                                     ClusterTime now, std::size_t ended) {
  constexpr std::size_t kMaxExplained = 3;
  std::vector<TaskReport> reports;
  std::size_t queued = 0;
  for (const auto& [id, task] : state.tasks.open) {
    const bool omits = task.status->activity == TaskActivity::queued && ++queued > kMaxExplained;
    reports.push_back(omits ? report_without_detail(state, local, task)
                            : report_task(state, local, task, now));
  }
  for (auto task = state.tasks.ended.rbegin(); task != state.tasks.ended.rend() && ended > 0;
       ++task, --ended) {
    reports.push_back(report_without_detail(state, local, *task));
  }
  return reports;
}

void report_task_alarms(const std::vector<TaskReport>& tasks, std::vector<Notice>& alarms) {
  for (const TaskReport& report : tasks) {
    if (!report.task.overdue) continue;
    alarms.push_back(task_notice(notice::alarm_task_overdue, report.task, report.detail));
  }
}

std::optional<ControlReply> task_reply(const ClusterState& state, const TaskId& id, TaskGoal goal) {
  const Task* task = find_task(state, id);
  if (task == nullptr) return ControlReply{ReplyCode::unknown, {notice::task_unknown(id.str())}};
  ControlReply reply{ReplyCode::done, {}, id.str()};
  if (!task->ended && goal == TaskGoal::accepted) {
    const bool cancelled = task->status->activity == TaskActivity::cancelling;
    reply.notices = {
        task_notice(cancelled ? notice::task_cancelling : notice::task_accepted, *task)};
    return reply;
  }
  const bool is_kept = !task->ended && task->status->activity == TaskActivity::kept;
  if (!task->ended && !(is_kept && goal == TaskGoal::result)) return std::nullopt;
  const TaskResult& result = *task->result;
  // A client that does not wait must still learn of a failure that has already happened.
  const bool failed_at_once = goal == TaskGoal::accepted && result.outcome == TaskOutcome::failed;
  if (goal != TaskGoal::result && !failed_at_once) {
    reply.notices = {task_notice(notice::task_ended, *task, yaml_value(result.outcome))};
    return reply;
  }
  reply.notices = result.notices;
  if (result.outcome != TaskOutcome::succeeded) reply.code = ReplyCode::rejected;
  if (const auto complete = type_of(task->kind).complete_reply) complete(state, *task, reply);
  return reply;
}

Notice task_progress(const ClusterState& state, const TaskId& id, ClusterTime now) {
  const Task& task = state.tasks.open.at(id);
  return type_of(task.kind).describe(state, task, now);
}

}  // namespace clusterd
