// The status as users see it. report.h describes the local replica; this module adds the reserve
// and withdraws the claims that an outdated replica cannot support.
#pragma once

#include "clusterd/engine/report.h"

namespace clusterd {

// Returns the complete status. `capacity` is the capacity proof of `state`, or nullptr if there is
// none. Unless `local.active`, the replica may be outdated: a node whose daemon is not in the
// current view and a VM that was on some node are then reported as `unknown`. Cannot fail.
[[nodiscard]] StatusReport report_current_status(const ClusterState& state, const LocalView& local,
                                                 ClusterTime now, const Reserve* capacity);

// Turns `vm` into `unknown` if it claims to be on a node and the replica may be outdated. The last
// known state moves into the reason. A `duplicate` is kept, because it must never be hidden.
void mark_if_stale(const LocalView& local, VmReport& vm);

}  // namespace clusterd
