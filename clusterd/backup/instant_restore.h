// What only an instant restore does (docs/design/backups.md#instant-restores). Every call can block
// on the storage and the repository.
#pragma once

#include <string>

#include "clusterd/backup/source_point.h"

namespace clusterd::backup {

// Fails if one of the disks cannot run on an overlay, or if the task could not continue after a
// failure of this node.
[[nodiscard]] RestoreFailure check_take_overlays(const Destinations& disks,
                                                 const RestoreTask& task);

// Ends the first step: creates an overlay above the served `point` for each disk, and records them
// for the next start of the guest.
[[nodiscard]] RestoreFailure create_overlays(block::JobContext& context,
                                             const RunBackupJob& request, const SourcePoint& point,
                                             const Destinations& disks);

// The second step: copies the point to the disks of the domain `xml`, merges the overlays into
// them, and releases the point. It opens the point if it needs it.
[[nodiscard]] RestoreFailure complete_instant_restore(block::JobContext& context,
                                                      const RunBackupJob& request,
                                                      SourcePoint& point, const std::string& xml,
                                                      const Destinations& disks, bool has_guest);

}  // namespace clusterd::backup
