// Finds the VMs whose storage cannot get a heartbeat automatically, and has none declared (R38).
#pragma once

#include <optional>
#include <set>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns a notice that names the VMs which write to a block device or a network disk, and require
// no storage with heartbeats. Mirrors, devices that a resource agent activates, and VMs that may
// run on only one node do not count. Returns nullopt if there is no such VM, or if
// `on_storage_loss` is `alert`. A volume counts only if its libvirt pool is in `block_pools`,
// because the configuration does not show a pool's type. Cannot fail.
[[nodiscard]] std::optional<Notice> heartbeat_gap(const Configuration& config,
                                                  const std::set<std::string>& block_pools = {});

}  // namespace clusterd
