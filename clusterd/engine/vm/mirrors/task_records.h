// Opens the tasks that resynchronize and verify mirrors, and reports their results.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns why the mirror, which must exist, cannot be verified now.
[[nodiscard]] std::optional<Notice> verification_blocker(const ClusterState& state,
                                                         const std::string& name);

// Opens a verification and returns its task. There must be no verification_blocker().
TaskId begin_verification(ClusterState& state, const std::string& name);

// Follows the reports of the nodes, and begins a verification that is due while no other one runs.
void settle_mirror_tasks(ClusterState& state);

}  // namespace clusterd
