// When a drill is due, when it is abandoned, and which VM is its canary. No function here can fail.
#pragma once

#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the date from which a scheduled drill is due, or nullopt without a schedule.
[[nodiscard]] std::optional<ClusterTime> next_drill(const ClusterState& state);

// Returns whether a scheduled drill is due at the cluster time `now`.
[[nodiscard]] bool is_drill_due(const ClusterState& state, ClusterTime now);

// Returns whether the client of the drill has been silent for kDrillLease at the time `now`.
[[nodiscard]] bool is_abandoned(const DrillRun& run, ClusterTime now);

// Returns whether the VM is the canary of the current drill, which may be abandoned.
[[nodiscard]] bool is_canary(const ClusterState& state, const VmId& vm);

}  // namespace clusterd
