#include "clusterd/engine/admin/tasks/vm_command_tasks.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

constexpr std::pair<TaskKind, VmCommandKind> kFollowedCommands[] = {
    {TaskKind::start, VmCommandKind::start},
    {TaskKind::stop, VmCommandKind::stop},
    {TaskKind::stop, VmCommandKind::force_stop},
    {TaskKind::restart, VmCommandKind::restart}};

// Migrations may wait for hours, so they leave this many tasks to the other commands.
constexpr std::size_t kTasksBesideMigrations = 32;

std::optional<TaskKind> following_task(VmCommandKind kind) {
  for (const auto& [task, command] : kFollowedCommands) {
    if (command == kind) return task;
  }
  return std::nullopt;
}

std::optional<TaskObservation> observe_command(const ClusterState& state, const Task& task) {
  const auto vm = state.vms.find(task.vm.value_or(VmId{}));
  if (task.result || vm == state.vms.end()) return std::nullopt;
  if (vm->second.operation) return TaskObservation{{TaskActivity::running}, kLongTaskLimit};
  return TaskObservation{{TaskActivity::queued}, kBlockedTaskLimit};
}

std::optional<Notice> cancel_command(ClusterState& state, const Task& task, CancelCause cause) {
  const Notice stays = notice::task_command_stays(yaml_value(task.kind), task.subject);
  if (cause == CancelCause::command) return stays;
  report_result(state, task.id, TaskOutcome::failed, {stays});
  return std::nullopt;
}

Notice describe_command_task(const ClusterState&, const Task& task, ClusterTime) {
  return notice::task_command_pending(yaml_value(task.kind), task.subject);
}

}  // namespace

const TaskType kVmCommandTask{observe_command, cancel_command, describe_command_task};

std::optional<VmCommandKind> followed_command(TaskKind kind) {
  for (const auto& [task, command] : kFollowedCommands) {
    if (task == kind) return command;
  }
  return std::nullopt;
}

std::optional<Notice> check_command_task(const ClusterState& state, const VmCommandEntry& command) {
  if (!command.as_task) return std::nullopt;
  // The VM's own task is joined or replaced. A quarter is reserved for administrators.
  const bool migrates = command.kind == VmCommandKind::migrate;
  if (migrates && find_move_task(state, command.vm, command.to)) return std::nullopt;
  std::size_t open = 0;
  for (const auto& [id, task] : state.tasks.open) {
    if (awaits_move(task)) ++open;
    if (!followed_command(task.kind)) continue;
    if (task.vm == command.vm && !migrates) return std::nullopt;
    ++open;
  }
  const std::size_t limit = kVmCommandTaskLimit / 4 * (command.authorized_for ? 3 : 4);
  if (open + (migrates ? kTasksBesideMigrations : 0) < limit) return std::nullopt;
  return notice::task_too_many_commands(open);
}

void track_command(ApplyContext& entry, const VmCommandEntry& command) {
  ClusterState& state = entry.state;
  const VmState& vm = state.vms.at(command.vm);
  const std::optional<TaskKind> kind = following_task(command.kind);
  // The result of the earlier restart may be on its way, and must not count for this one.
  const bool restarts_again = kind == TaskKind::restart && !vm.restart_requested && active_on(vm);
  // Likewise, the failure of the earlier stop must not count for a power-off.
  const bool stops_again =
      kind == TaskKind::stop && vm.stops_failed > 0 && state.feature_level >= kMigrationTaskLevel;
  for (const auto& [id, task] : state.tasks.open) {
    if (task.vm != command.vm || !followed_command(task.kind)) continue;
    if (task.kind == kind && !restarts_again && !stops_again) {
      entry.task = id;
    } else {
      report_result(state, id, TaskOutcome::cancelled,
                    {notice::task_command_replaced(yaml_value(task.kind), vm.name)});
    }
  }
  if (command.as_task && kind && !entry.task)
    entry.task = open_task(state, *kind, vm.name, command.vm);
}

}  // namespace clusterd
