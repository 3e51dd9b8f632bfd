// The part of the status about drills.
#pragma once

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Fills in report.drill, and appends the alarms about drills. `report.nodes` must be complete, and
// `now` is the cluster time. Cannot fail.
void report_drills(const ClusterState& state, ClusterTime now, StatusReport& report);

}  // namespace clusterd
