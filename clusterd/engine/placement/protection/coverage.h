// Counts how many running VMs have each kind of protection. Used only for reports and metrics.
#pragma once

#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

// Counts the active VMs, and those that would be recovered, have health checks, or have capacity
// reserved for a failover. No capacity is reserved for preemptible VMs, or for any VM if `reserve`
// is null. `quorate` is whether the reporting node has quorum. Takes O(VMs + nodes * nodes).
[[nodiscard]] CoverageReport coverage_of(const ClusterState& state, const Reserve* reserve,
                                         bool quorate = true);

}  // namespace clusterd
