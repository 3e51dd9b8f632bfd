// What all kinds of task have in common (V7): progress, deadline, cancellation, end and result.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

// Returns the functions of a kind of task.
[[nodiscard]] const TaskType& type_of(TaskKind kind);

// Withdraws the work that has become impossible, records the progress of the open tasks, and ends
// those whose work has ended. Call it last in each entry. With `renew_deadlines`, every deadline
// begins again. Takes O(open tasks).
void settle_tasks(ClusterState& state, bool renew_deadlines);

// Returns an entry for each task whose deadline has passed, and lowers `next` to the next deadline.
[[nodiscard]] std::vector<ExpireTask> plan_expiries(const ClusterState& state, ClusterTime now,
                                                    std::optional<ClusterTime>& next);

std::optional<Notice> on(ApplyContext& entry, const CancelTaskEntry& body);
std::optional<Notice> on(ApplyContext& entry, const ExpireTask& body);
std::optional<Notice> on(ApplyContext& entry, const EndTask& body);

}  // namespace clusterd
