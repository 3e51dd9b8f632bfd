// Chooses the disks that a restore rolls back in place, instead of replacing their images.
#pragma once

#include <set>
#include <string>

#include "clusterd/backup/source_point.h"

namespace clusterd::backup {

// Returns their targets, and gives each of them in `disks` the image that the guest has open.
// `guest_xml` is empty if the guest is not active. `point` must be open. Can block on the storage.
[[nodiscard]] std::set<std::string> select_rollbacks(block::JobContext& context,
                                                     const RunBackupJob& request,
                                                     const SourcePoint& point,
                                                     const std::string& guest_xml,
                                                     Destinations& disks);

}  // namespace clusterd::backup
