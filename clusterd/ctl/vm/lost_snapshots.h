// Names the snapshots that end when a restore or another site overwrites the disks of VMs (V15).
#pragma once

#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// Returns a notice for each of the VMs that has usable snapshots, or else the failed reply.
[[nodiscard]] std::variant<std::vector<Notice>, ControlReply> fetch_lost_snapshots(
    const Options& options, const std::set<std::string>& vms);

}  // namespace clusterd::ctl
