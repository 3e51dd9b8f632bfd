// Derives what a node must do with its copy of a mirror from the log and from DRBD's state.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the log lets the node write without its peer, once that is durable (M2).
[[nodiscard]] bool deserves_permit(const Mirror& mirror, NodeId node);

// Returns the actions that are needed on the node of `setup`, the most urgent first. Each is safe
// without the others, so one that fails does not block the rest. `local` must have been observed
// under the mirror's present revision.
[[nodiscard]] std::vector<MirrorAction> next_actions(const ClusterState& state,
                                                     const Mirror& mirror, const MirrorSetup& setup,
                                                     const CopyObservation& local);

}  // namespace clusterd
