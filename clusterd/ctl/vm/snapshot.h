// `clusterctl vm snapshot`, and its steps for other commands.
#pragma once

#include <variant>

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// Returns the snapshots of `vm`, or of all VMs if that is empty, or else the failed reply.
[[nodiscard]] std::variant<SnapshotListReport, ControlReply> fetch_snapshots(const Options& options,
                                                                             const std::string& vm);

[[nodiscard]] Command vm_snapshot_command();
[[nodiscard]] Command vm_resize_command();
[[nodiscard]] Command vm_clone_command();

}  // namespace clusterd::ctl
