// The activation of a replica, which gives its disks to the VM.
#pragma once

#include "resource-agents/site/journal/replica_writer.h"

namespace clusterd::site {

// Carries out `task` as ReplicationTaskKind::activate describes it, after check_activation() has
// passed. Blocks. It may be repeated after any failure.
[[nodiscard]] Result<ReplicationTaskEnded> activate_replica(const ReplicaJob& job,
                                                            ReplicaWriter& writer,
                                                            const RunReplicationTask& task);

}  // namespace clusterd::site
