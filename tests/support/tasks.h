// Queries on the tasks of a state, for tests.
#pragma once

#include <optional>

#include "clusterd/engine/admin/tasks/task_status.h"
#include "clusterd/engine/kernel/tasks.h"
#include "tests/support/catch.h"

namespace clusterd::test {

// Returns the task that was opened last. There must be one.
inline const Task& newest_task(const ClusterState& state) {
  const Task* newest = state.tasks.open.empty() ? nullptr : &state.tasks.open.rbegin()->second;
  for (const Task& task : state.tasks.ended) {
    if (newest == nullptr || task.id > newest->id) newest = &task;
  }
  REQUIRE(newest != nullptr);
  return *newest;
}

// Returns the reply to a client that waits for the result of the task, or nullopt if there is none.
inline std::optional<ControlReply> result_reply(const ClusterState& state, const OpId& task) {
  return task_reply(state, {task}, TaskGoal::result);
}

}  // namespace clusterd::test
