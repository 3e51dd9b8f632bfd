// Evaluates whether the cluster has reached the state that a client waits for (`--wait`).
#pragma once

#include <optional>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/engine/admin/tasks/task_status.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct WaitForVm {
  VmId vm;
  VmCommandKind kind = VmCommandKind::start;
  std::optional<NodeId> to;  // migrate: the requested target

  CLUSTERD_FIELDS(s.vm, s.kind, s.to);
};

// Waits until every VM that can leave the node has left it.
struct WaitForDrain {
  NodeId node;

  CLUSTERD_FIELDS(s.node);
};

// Waits until every managed VM is stopped.
struct WaitForShutdown {
  CLUSTERD_FIELDS();
};

// Waits until every synced member has repeated its resource checks.
struct WaitForChecks {
  bool validations = false;  // also until libvirt has validated the XML of all VMs again
  CLUSTERD_FIELDS(s.validations);
};

// Waits for the task that the command has opened, joined or cancelled.
struct WaitForTask {
  TaskGoal goal = TaskGoal::result;
  std::optional<TaskId> task = {};  // set when the command is applied, unless it concerns no task

  CLUSTERD_FIELDS(s.goal, s.task);
};

// Waits only until the log entry is durable.
struct WaitForCommit {
  CLUSTERD_FIELDS();
};

using WaitCondition = std::variant<WaitForCommit, WaitForVm, WaitForDrain, WaitForShutdown,
                                   WaitForChecks, WaitForTask>;

struct StillWaiting {
  std::optional<Notice> progress = {};
};
using WaitOutcome = std::variant<StillWaiting, ControlReply>;

// Returns the final reply if the condition is met or can no longer be met. Checks that run the
// planner are expensive, so they run once for each log index; `checked` stores the last such index.
[[nodiscard]] WaitOutcome evaluate_wait(const ClusterState& state, const WaitCondition& condition,
                                        ClusterTime now, LogIndex& checked);

// Returns an entry for each task of a start, stop or restart that has the result which `--wait`
// would report, and for each move by restart whose start has failed. May run the scheduler.
[[nodiscard]] std::vector<EndTask> plan_command_results(const ClusterState& state, ClusterTime now);

}  // namespace clusterd
