// The activation of a replica, which gives its disks to the VM.
#pragma once

#include <set>

#include "clusterd/site/journal/replica_writer.h"

namespace clusterd::site {

// Fails if the firmware files of a point with the domain `xml` could not be installed. Writes
// nothing.
[[nodiscard]] Status check_point_firmware(const ReplicaJob& job, const PackedFirmware& packed,
                                          const std::string& xml);

// Returns the disks of `layout` that a guest would see with the larger size of their devices.
// Blocks. Omits a disk that cannot be examined, for which check_activation() fails.
[[nodiscard]] std::set<DiskId> enlarged_disks(const PointDisks& layout, const ReplicaDisks& disks);

// Carries out `task` as ReplicationTaskKind::activate describes it, after check_activation() has
// passed. Blocks. It may be repeated after any failure.
[[nodiscard]] Result<ReplicationTaskEnded> activate_replica(const ReplicaJob& job,
                                                            ReplicaWriter& writer,
                                                            const RunReplicationTask& task);

}  // namespace clusterd::site
