#include "clusterd/engine/placement/migration/migration_tasks.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/lifecycle/vm_executor.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

// Returns the migration, or the removal of the copy that it has left on its target, or nullptr.
const VmOperation* migration_of(const ClusterState& state, const Task& task) {
  return find_open_operation(state, *task.vm, task.id.entry);
}

std::optional<TaskObservation> observe_migration(const ClusterState& state, const Task& task) {
  const VmOperation* operation = migration_of(state, task);
  if (operation == nullptr) return std::nullopt;
  TaskStatus status{TaskActivity::running, "copying", operation->executor.node};
  if (operation->kind != VmOpKind::migrate) {
    status.phase = "finishing";
  } else if (operation->migration->cancelled) {
    status.activity = TaskActivity::cancelling;
  }
  // The executor ends the phase at the operation's own deadline.
  return TaskObservation{
      status, std::max(operation->deadline - state.time, Duration(0)) + kTaskCancelLimit};
}

std::optional<Notice> cancel_migration_task(ClusterState& state, const Task& task, CancelCause) {
  if (migration_of(state, task)->kind != VmOpKind::migrate) {
    return notice::task_is_finishing(task.id.str());
  }
  VmState& vm = state.vms.at(*task.vm);
  vm.operation->migration->cancelled = true;
  vm.migration.requested.reset();
  return std::nullopt;
}

Notice describe_migration(const ClusterState& state, const Task& task, ClusterTime) {
  const VmOperation& operation = *migration_of(state, task);
  if (operation.detail) return *operation.detail;
  const std::string target = node_name(state, operation.migration->target.node);
  if (task.result) return notice::migration_cleanup_pending(task.subject, target);
  return notice::task_migration_progress(task.subject, target);
}

}  // namespace

const TaskType kMigrationTask{observe_migration, cancel_migration_task, describe_migration};

}  // namespace clusterd
