// The restart policy: a VM that fails is restarted in place, then relocated, then retried slowly.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

enum class RestartInPlace : bool { skip, allow };

// Counts a failure of the VM on `node`, and decides when and where it is started next. Returns the
// history event, which is valid until the next one is recorded.
HistoryEvent& count_failure(ClusterState& state, VmId id, VmState& vm, NodeId node,
                            const Notice& reason, RestartInPlace in_place = RestartInPlace::allow);

// Applies `on_guest_shutdown` to a guest that has powered itself off on `node`. A restart counts as
// a failure, so that the restart policy ends a loop. Otherwise the event `stays_off` is recorded.
void on_guest_shutdown(ClusterState& state, VmId id, VmState& vm, NodeId node, Notice stays_off);

}  // namespace clusterd
