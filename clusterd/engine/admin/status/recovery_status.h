// The latest recovery of each VM, for the status.
#pragma once

#include <map>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the VMs that were recovered from a lost node or moved to this site within the last day,
// and those that have not answered since an earlier time. `detection` is the longest time from the
// failure of a voter to the new ring.
[[nodiscard]] std::map<VmId, RecoveryReport> report_recoveries(const ClusterState& state,
                                                               Duration detection);

}  // namespace clusterd
