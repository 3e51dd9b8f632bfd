// The task that makes declared changes in a running VM (model/vm/reconfiguration.h).
#pragma once

#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

// How long the hypervisor may take for all changes of one task.
inline constexpr Duration kReconfigureTimeout = std::chrono::minutes(2);

extern const TaskType kReconfigureTask;

// Returns an intent for each VM that has due changes and no such task, as far as its node has room
// for further tasks.
[[nodiscard]] std::vector<ReconfigureVm> plan_reconfigurations(const ClusterState& state);

std::optional<Notice> on(ApplyContext& entry, const ReconfigureVm& body);
std::optional<Notice> on(ApplyContext& entry, const ReconfigurationEnded& body);

// Ends the tasks whose guest or daemon is gone. The changes that remain are due again.
void settle_reconfigurations(ClusterState& state);

}  // namespace clusterd
