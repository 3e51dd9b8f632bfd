// Computes the time within which a cluster must recover.
#pragma once

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the longest time from the last fault until every VM runs that should run and fits (L1).
// It assumes that each operation that met a fault times out and is then repeated. These waits
// rarely all occur, so the bound is far above a typical failover time.
//
// Excludes booting hosts, forming the Corosync ring and waiting for operators. Saturates at
// limits::kDuration.
[[nodiscard]] Duration recovery_bound(const Configuration& configuration);

}  // namespace clusterd
