// The storage that needs a heartbeat device from the administrator, and has none (R38). A new
// declaration is rejected. An existing one keeps working, but has an alarm and limits the reserve.
//
// Neither applies below feature level 4, at which a storage cannot have its `heartbeat` yet.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether a further RBD pool would get no automatic heartbeat.
[[nodiscard]] bool has_most_rbd_pools(const ClusterState& state);

// Returns the names of the VMs that would stay on a node which has lost their storage. They point
// into `state`. Cannot fail.
[[nodiscard]] std::vector<std::string_view> vms_without_heartbeat(const ClusterState& state);

// Returns whether there is such a VM, or one whose node cannot write the heartbeat of its storage.
[[nodiscard]] bool may_miss_storage_loss(const ClusterState& state);

// Returns an error for each storage and each VM that lacks a heartbeat in `next`, unless it has
// been in use that way. Only the proposing node calls it, so the log never rejects for this reason.
[[nodiscard]] std::vector<Finding> check_new_heartbeats(const ClusterState& state,
                                                        const ChangeConfiguration& change,
                                                        const Configuration& next);

}  // namespace clusterd
