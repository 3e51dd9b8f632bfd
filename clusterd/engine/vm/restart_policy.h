// The restart policy: a VM that fails is restarted in place, then relocated, then retried slowly.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

enum class RestartInPlace : bool { skip, allow };

// Counts a failure of the VM on `node`, and decides when and where it is started next. Returns the
// history event, which is valid until the next one is recorded.
HistoryEvent& count_failure(ClusterState& state, VmId id, VmState& vm, NodeId node,
                            const Notice& reason, RestartInPlace in_place = RestartInPlace::allow);

}  // namespace clusterd
