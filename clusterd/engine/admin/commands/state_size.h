// Keeps the replicated state within the limits that its decoders enforce (model/limits.h). A
// configuration must leave room for all that grows at run time, such as the history and failure
// records. The budget is explained in docs/design/configuration.md#the-size-of-the-state.
#pragma once

#include <cstddef>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the number of bytes that a snapshot needs for `config`, for the VMs of `state` that may
// still be active, and for the growth of both at run time. The result does not depend on any
// display text, so it is equal on all replicas. Linear in the number of declarations; does not read
// the domain XML.
[[nodiscard]] std::size_t snapshot_budget(const ClusterState& state, const Configuration& config);

// Updates `config.measured`, so that the functions of this file need to measure only the VMs that
// have changed since.
void measure_declarations(Configuration& config);

// Returns an error for each limit that replacing state.config with `next` would exceed. A change
// that does not increase the quantity in question is never rejected.
[[nodiscard]] std::vector<Finding> check_state_limits(const ClusterState& state,
                                                      const Configuration& next);

}  // namespace clusterd
