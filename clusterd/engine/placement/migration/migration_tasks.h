// Migrations as tasks (kernel/tasks.h).
//
// The entry that begins a live migration opens its task, which then has the id of the operation. A
// command with `as_task` opens the task earlier. That task follows the VM's request until a live
// migration adopts it, or through the stop and the start of a move by restart. Meanwhile, its
// TaskStatus::node is the target that the command has named, if any.
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

// From this feature level on, a command can open the task of a migration.
inline constexpr std::uint32_t kMigrationTaskLevel = 4;

extern const TaskType kMigrationTask;

// Returns whether the task follows a requested migration or a move by restart, as opposed to a live
// migration that has begun. Takes a task of any kind.
[[nodiscard]] bool awaits_move(const Task& task);
// Returns whether the task follows a move by restart whose VM has been stopped.
[[nodiscard]] bool awaits_moved_start(const Task& task);

// Returns the live migration of an open task of this kind, or the removal of the copy that it has
// left on its target, or nullptr.
[[nodiscard]] const VmOperation* migration_of(const ClusterState& state, const Task& task);
// Returns the task of the VM's open live migration `operation`.
[[nodiscard]] TaskId migration_task(const ClusterState& state, const VmId& vm,
                                    const OpId& operation);

// Returns whether the VM is being moved to `to`, or waits for that. nullopt means any target.
[[nodiscard]] bool is_moving_to(const ClusterState& state, const VmState& vm,
                                std::optional<NodeId> to);
// Returns the open task that a command to migrate the VM to `to` would join, or nullopt.
// Precondition: `state` contains the VM.
[[nodiscard]] std::optional<TaskId> find_move_task(const ClusterState& state, const VmId& vm,
                                                   std::optional<NodeId> to);
// Returns that task, or else opens one. Precondition: is_moving_to().
TaskId follow_move(ClusterState& state, const VmId& vm, std::optional<NodeId> to);

// Gives the live migration to `target` that the current entry begins the task that has waited for
// it, or else a new one.
void begin_migration_task(ClusterState& state, const VmId& vm, NodeId target);

// Sets the results that no live migration reports. A task that ends without success withdraws its
// request, so that the VM does not migrate after all. Takes O(open tasks).
void settle_migration_tasks(ClusterState& state);

}  // namespace clusterd
