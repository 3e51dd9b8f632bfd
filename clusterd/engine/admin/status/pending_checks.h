// Marks what a status cannot state yet, because a check has not ended.
#pragma once

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Sets ReserveReport::checking, and clears `ok`, if the reserve depends on such a check. Call it
// after the alarms were reported, because a pending check raises none.
void report_pending_checks(const ClusterState& state, StatusReport& report);

}  // namespace clusterd
