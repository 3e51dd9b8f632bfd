// Starts, stops and restarts as tasks (kernel/tasks.h). Such a task only reports the result of its
// command. Neither its deadline nor its end has any effect on the VM.
#pragma once

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

extern const TaskType kVmCommandTask;

// Returns the command that a task of this kind follows, or nullopt for the other kinds.
[[nodiscard]] std::optional<VmCommandKind> followed_command(TaskKind kind);

// Returns the reason if the command asks for a task, and too many are open. The migrations that
// are not live count too (placement/migration/migration_tasks.h). Precondition: the VM exists.
[[nodiscard]] std::optional<Notice> check_command_task(const ClusterState& state,
                                                       const VmCommandEntry& command);

// Ends the tasks whose commands this one replaces. With `as_task`, opens a task or joins an equal
// one. Call it for an accepted command, before that changes the VM.
void track_command(ApplyContext& entry, const VmCommandEntry& command);

}  // namespace clusterd
