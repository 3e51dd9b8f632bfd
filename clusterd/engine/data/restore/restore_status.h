// Describes an unfinished restore for the status report, and for a client that waits for it.
#pragma once

#include <optional>

#include "clusterd/model/api/control.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether a restore of the VM is waiting or in progress.
[[nodiscard]] bool is_restore_active(const ClusterState& state, const VmId& id);

// Returns what the VM's restore does or waits for, or nullopt if none is waiting or in progress.
[[nodiscard]] std::optional<Notice> restore_progress(const ClusterState& state, const VmId& id,
                                                     ClusterTime now);

// Returns the final reply to the latest restore request for the VM, or nullopt if it has neither
// succeeded nor failed yet. An instant restore that only an operator can unblock counts as failed.
[[nodiscard]] std::optional<ControlReply> restore_reply(const ClusterState& state, const VmId& id);

}  // namespace clusterd
