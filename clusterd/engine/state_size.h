// Keeps the replicated state within the limits that its readers enforce (model/limits.h). A change
// of the configuration must leave room for everything that grows without one.
// The budget is explained in docs/decisions/0028.
#pragma once

#include <cstddef>
#include <vector>

#include "clusterd/model/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the number of bytes that a snapshot needs for `config`, for the VMs that `state` still
// holds, and for the growth of both at run time. The result does not depend on any Prose, so it is
// equal on all replicas. Linear in the number of declarations; does not read the domain XML.
[[nodiscard]] std::size_t snapshot_budget(const ClusterState& state, const Configuration& config);

// Returns an error for each limit that replacing state.config with `next` would exceed. A change
// that does not increase the quantity in question is never rejected.
[[nodiscard]] std::vector<Finding> check_state_limits(const ClusterState& state,
                                                      const Configuration& next);

// Removes the oldest failover records until at most kFailoverLimit remain and all but the newest
// fit into their share of the snapshot.
void trim_failovers(ClusterState& state);

}  // namespace clusterd
