// Coverage: which share of the VMs that run somebody takes care of. Pure; for people and metrics.
#pragma once

#include "clusterd/engine/reserve.h"
#include "clusterd/model/report.h"

namespace clusterd {

// `reserve`: as it is known now; nullptr: it is not, and then no VM has a proven place. Preemptible
// VMs have none either: they may be stopped for others. `quorate` is whether the reporting node has
// quorum. O(VMs + nodes * nodes).
[[nodiscard]] CoverageReport coverage_of(const ClusterState& state, const Reserve* reserve,
                                         bool quorate = true);

}  // namespace clusterd
