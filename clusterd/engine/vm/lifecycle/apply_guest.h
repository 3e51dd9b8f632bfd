// Maintains the record of what a guest has proven. These functions belong to log entry handlers,
// and change nothing below kGuestRecordLevel.
#pragma once

#include <optional>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/model/vm/guest_record.h"

namespace clusterd {

[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportGuest& body);

// Begins or ends the pending boot. Call it whenever the results of the checks may have changed.
void update_pending_boot(ClusterState& state, VmId id, VmState& vm);

// Gives a guest that has not come up a new `boot_grace`, and new restarts.
void renew_pending_boot(const ClusterState& state, VmState& vm);

// Records that `node` has saved the diagnostics `name` of the guest.
void record_diagnostics(ClusterState& state, VmId id, VmState& vm, NodeId node,
                        const std::string& name);

// Applies `vm reset-health`. The checks that still pass are proven again within their interval.
[[nodiscard]] std::optional<Notice> reset_health(ClusterState& state, VmId id, VmState& vm);

}  // namespace clusterd
