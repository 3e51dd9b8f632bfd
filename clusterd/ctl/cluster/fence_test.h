// `clusterctl fence-test`: queries the fence devices and compares their status with the cluster's.
#pragma once

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Marks each device in `test` as failed if it reports "off" for a running node, and returns whether
// there is one. `status` must be newer than `test`. Otherwise a node that shut down between the two
// would count as running, and its correct "off" would be a false alarm.
[[nodiscard]] bool mark_false_power_off(Json& test, const StatusReport& status);

}  // namespace clusterd::ctl
