// The resynchronization and the verification of a mirror as tasks (kernel/tasks.h). The subject of
// both is the name of the mirror. task_records.h opens them and reports their results.
#pragma once

#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

extern const TaskType kResyncTask;
extern const TaskType kVerifyTask;

// Returns whether a task on the node may write the first `size` bytes of the mirror (V13).
[[nodiscard]] bool may_fill_mirror(const ClusterState& state, const std::string& name, NodeId node,
                                   std::uint64_t size);

}  // namespace clusterd
