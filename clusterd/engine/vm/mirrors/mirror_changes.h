// The rules for changing the declarations of mirrors (M7).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns an error for each difference of `next` that would give up the current data of a mirror or
// take it from a guest, and warnings about the other consequences. `next` may be invalid.
[[nodiscard]] std::vector<Finding> check_mirror_changes(const ClusterState& state,
                                                        const Configuration& next);

// Returns the largest size of the mirror's device that a node has reported, in bytes, or else 0.
[[nodiscard]] std::uint64_t reported_mirror_size(const ClusterState& state,
                                                 const std::string& name);

}  // namespace clusterd
