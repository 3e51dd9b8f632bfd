// The node that proposes a command runs admission control and scheduling, and attaches the result
// as a Decision. This file checks that the result is still current (R27).
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns a decision that admits a command and is current for `state`.
[[nodiscard]] Decision decision_for(const ClusterState& state);

// Returns notice::proposal_stale if `decision` is missing or was made for another state, otherwise
// its denial, or nullopt if it admits the command.
[[nodiscard]] std::optional<Notice> check_decision(const ClusterState& state,
                                                   const std::optional<Decision>& decision);

// Counts `command` as admitted, which makes all concurrent decisions stale.
void count_admission(ClusterState& state, std::uint64_t command);

}  // namespace clusterd
