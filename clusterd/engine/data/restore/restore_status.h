// Describes an unfinished restore for the status report, and for a client that waits for it.
#pragma once

#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether a restore of the VM is waiting or in progress.
[[nodiscard]] bool is_restore_active(const ClusterState& state, const VmId& id);

// Returns what the VM's restore does or waits for, or nullopt if none is waiting or in progress.
[[nodiscard]] std::optional<Notice> restore_progress(const ClusterState& state, const VmId& id,
                                                     ClusterTime now);

}  // namespace clusterd
