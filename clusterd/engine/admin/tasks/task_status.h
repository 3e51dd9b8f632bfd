// Describes tasks for the status, and for the clients that wait for one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "clusterd/model/api/control.h"
#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/task_report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the report of one task. It may run the scheduler.
[[nodiscard]] TaskReport report_task(const ClusterState& state, const LocalView& local,
                                     const Task& task, ClusterTime now);

// Returns the open tasks, oldest first, and then at most `ended` others, the latest first. Only the
// first few queued tasks have a detail, because each of them costs a plan.
[[nodiscard]] std::vector<TaskReport> report_tasks(const ClusterState& state,
                                                   const LocalView& local, ClusterTime now,
                                                   std::size_t ended);

// Appends an alarm for each task that is overdue.
void report_task_alarms(const std::vector<TaskReport>& tasks, std::vector<Notice>& alarms);

// What a client waits for.
enum class TaskGoal : std::uint8_t {
  accepted,  // only for the log entry
  result,    // the reply fails unless the task has succeeded
  end,       // after a cancellation; any result is a success
};
constexpr TaskGoal enum_last(TaskGoal) {
  return TaskGoal::end;
}

// Returns the final reply, or nullopt if the client must keep waiting. Unless the task's kind has
// another payload, that is the id of the task.
[[nodiscard]] std::optional<ControlReply> task_reply(const ClusterState& state, const TaskId& id,
                                                     TaskGoal goal);

// Returns what an open task does or waits for. It may run the scheduler.
[[nodiscard]] Notice task_progress(const ClusterState& state, const TaskId& id, ClusterTime now);

}  // namespace clusterd
