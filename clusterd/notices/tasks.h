// Notices about tasks of any kind.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(task_accepted, (task, kind, subject),
                "Task {task} ({kind:task} of {subject}) is accepted. Follow it with "
                "`clusterctl task wait {task}`");
CLUSTERD_NOTICE(task_requested, (task, kind, subject),
                "Task {task} ({kind:task} of {subject}) was requested");
CLUSTERD_NOTICE(task_ended, (task, kind, subject, outcome),
                "Task {task} ({kind:task} of {subject}) has ended with the result \"{outcome}\"");
CLUSTERD_NOTICE(task_cancelling, (task, kind, subject),
                "Cancelling task {task} ({kind:task} of {subject})");
CLUSTERD_NOTICE(task_interrupted, (kind, subject),
                "The {kind:task} of {subject} ended without a result. See `clusterctl history`");
CLUSTERD_NOTICE(
    task_timed_out, (task, kind, subject),
    "Task {task} ({kind:task} of {subject}) made no progress until its deadline, and was "
    "cancelled");
CLUSTERD_NOTICE(
    alarm_task_overdue, (task, kind, subject, cause),
    "Task {task} ({kind:task} of {subject}) has missed its deadline, and cannot be ended"
    "{cause:?: %}");
CLUSTERD_NOTICE(task_unknown, (task),
                "There is no task {task}. If it ended long ago, see `clusterctl history`");
CLUSTERD_NOTICE(task_more_remain, (count), "and {count} more");
CLUSTERD_NOTICE(task_already_ended, (task), "Task {task} has already ended");
CLUSTERD_NOTICE(task_is_finishing, (task),
                "Task {task} cannot be cancelled, because it is already finishing");
CLUSTERD_NOTICE(task_holds_writes, (task, vm),
                "Task {task} cannot be cancelled, because the writes of {vm} are only in the "
                "overlays that it has to merge");
CLUSTERD_NOTICE(task_entry_stale, (), "the entry about the task is outdated");
CLUSTERD_NOTICE(task_id_invalid, (text),
                "\"{text}\" is not the id of a task. An id looks like 3.127");
CLUSTERD_NOTICE(task_migration_progress, (vm, node), "{vm} is migrating to {node}");
CLUSTERD_NOTICE(task_command_pending, (kind, vm),
                "The {kind:task} of {vm} is not complete yet. See `clusterctl explain vm {vm}`");
CLUSTERD_NOTICE(task_command_replaced, (kind, vm),
                "A later command has replaced the {kind:task} of {vm}");
CLUSTERD_NOTICE(task_command_stays, (kind, vm),
                "The {kind:task} of {vm} stays in force until another start or stop replaces it");
CLUSTERD_NOTICE(task_too_many_commands, (limit),
                "{limit} starts, stops, restarts and migrations are still open. Try again later, "
                "or use `clusterctl vm`");
CLUSTERD_NOTICE(ctl_task_result_unknown, (task),
                "This node does not know the current state of task {task}. Try another node");

}  // namespace clusterd::notice
