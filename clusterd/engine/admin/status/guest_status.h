// Adds to the reports what the nodes have shared about their guests, as far as it is current.
#pragma once

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Sets the addresses, and the health according to the default check and to the checks that have not
// passed. The state and the health of `report` must be set.
void report_guest(const ClusterState& state, const LocalView& local, const VmId& id,
                  ClusterTime now, VmReport& report);

// Sets the measured load and the results of the checks. `report.vm` must be set.
void explain_guest(const ClusterState& state, const LocalView& local, const VmId& id,
                   ClusterTime now, ExplainReport& report);

}  // namespace clusterd
