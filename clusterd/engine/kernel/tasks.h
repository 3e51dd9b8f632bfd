// The records of tasks (model/task.h), and what the module of each kind of task provides.
//
// A module opens a task and reports its result. admin/tasks/task_table.h does the rest for all
// kinds: it follows the progress, enforces the deadline, ends the task and replies to clients.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

// How long a task may wait for its turn, and may run if its kind knows no better limit.
inline constexpr Duration kLongTaskLimit = std::chrono::hours(24);
// How long a task may be blocked.
inline constexpr Duration kBlockedTaskLimit = std::chrono::hours(1);
// How long a cancelled task may take to end.
inline constexpr Duration kTaskCancelLimit = std::chrono::minutes(5);

struct TaskObservation {
  TaskStatus status;
  std::optional<Duration> limit;  // for the next change of `status`; nullopt: there is none
};

enum class CancelCause : std::uint8_t { command, deadline };

// The functions of a kind of task. Each of them takes an open task, and cannot fail.
struct TaskType {
  // Returns nullopt when the work and its cleanup have ended. It runs after every log entry, so it
  // must be cheap, and must not run the scheduler.
  std::optional<TaskObservation> (*observe)(const ClusterState& state, const Task& task);
  // Begins to end the work. Returns the reason if that is not safe now, and then changes nothing.
  std::optional<Notice> (*cancel)(ClusterState& state, const Task& task, CancelCause cause);
  // Returns what the task does or waits for. It is only displayed, and may run the scheduler.
  Notice (*describe)(const ClusterState& state, const Task& task, ClusterTime now);
  // Optional. Adds what only the kind knows to the reply that reports the result. The task may have
  // ended.
  void (*complete_reply)(const ClusterState& state, const Task& task,
                         ControlReply& reply) = nullptr;
  bool counts_vms = false;  // the progress is in VMs, and not in bytes
};

// Opens a task that is named after the current log entry, and returns its id.
TaskId open_task(ClusterState& state, TaskKind kind, std::string subject,
                 std::optional<VmId> vm = std::nullopt);

// Returns an open or recently ended task, or nullptr.
[[nodiscard]] const Task* find_task(const ClusterState& state, const TaskId& id);
// Returns an open task, or nullptr. The pointer is valid until the end of the log entry.
[[nodiscard]] Task* find_open_task(ClusterState& state, const TaskId& id);

// Sets or replaces the result of a task. Does nothing if the task has ended.
void report_result(ClusterState& state, const TaskId& id, TaskOutcome outcome,
                   std::vector<Notice> notices);

// Returns the result for a task whose waiting client would receive this final reply.
[[nodiscard]] TaskResult task_result_of(ControlReply reply);

// Returns the notice `type` with the arguments (task, kind, subject), followed by `more`.
template <class Type, class... More>
[[nodiscard]] Notice task_notice(const Type& type, const Task& task, const More&... more) {
  return type(task.id.str(), yaml_value(task.kind), task.subject, more...);
}

}  // namespace clusterd
