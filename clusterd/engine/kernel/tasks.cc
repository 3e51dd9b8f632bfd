#include "clusterd/engine/kernel/tasks.h"

#include <algorithm>
#include <utility>

namespace clusterd {

TaskId open_task(ClusterState& state, TaskKind kind, std::string subject, std::optional<VmId> vm) {
  TaskId id{{state.position.epoch, state.position.index}};
  while (state.tasks.open.contains(id)) ++id.part;
  state.tasks.open.emplace(id, Task{id, kind, std::move(subject), vm, state.time});
  return id;
}

const Task* find_task(const ClusterState& state, const TaskId& id) {
  const TaskTable& tasks = state.tasks;
  if (const auto open = tasks.open.find(id); open != tasks.open.end()) return &open->second;
  const auto ended = std::ranges::find(tasks.ended, id, &Task::id);
  return ended == tasks.ended.end() ? nullptr : &*ended;
}

Task* find_open_task(ClusterState& state, const TaskId& id) {
  const auto open = state.tasks.open.find(id);
  return open == state.tasks.open.end() ? nullptr : &open->second;
}

void report_result(ClusterState& state, const TaskId& id, TaskOutcome outcome,
                   std::vector<Notice> notices) {
  if (Task* task = find_open_task(state, id)) task->result = {outcome, std::move(notices)};
}

TaskResult task_result_of(ControlReply reply) {
  const bool done = reply.code == ReplyCode::done;
  return {done ? TaskOutcome::succeeded : TaskOutcome::failed, std::move(reply.notices)};
}

}  // namespace clusterd
