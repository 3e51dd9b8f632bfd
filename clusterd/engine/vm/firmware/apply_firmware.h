// The handler of the log entry that replicates firmware state (R32).
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Rejects a report from a node whose files may be stale. A report that exceeds the space for
// firmware state is applied without its content.
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportFirmware& body);

// Records an alarm if the VM has started on `node` although its newest state is on another node.
void record_outdated_firmware(ClusterState& state, const VmId& id, const VmState& vm, NodeId node);

// Replaces the firmware state of a stopped VM with the files that `node` has installed from another
// site. The earlier content belongs to disks that no longer exist, so none of it is kept.
void replace_firmware(ClusterState& state, VmState& vm, NodeId node, const FirmwareFiles& files);

}  // namespace clusterd
