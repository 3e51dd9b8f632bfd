// Predicts the state after the changes that are in progress
// (docs/design/interfaces.md#changes-in-progress).
#pragma once

#include <optional>

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns a copy of the state in which the expected nodes are online, the settling mirrors are
// healthy and the view is committed, or nullopt if nothing would change. `report` must have its
// nodes and mirrors.
[[nodiscard]] std::optional<ClusterState> settled_state(const ClusterState& state,
                                                        const StatusReport& report);

}  // namespace clusterd
