// The resources in the status report, and their alarms.
#pragma once

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Fills StatusReport::resources, and appends the alarms about them.
void report_resources(const ClusterState& state, StatusReport& report);

}  // namespace clusterd
