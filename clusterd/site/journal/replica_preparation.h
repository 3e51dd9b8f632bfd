// Brings the journal and the replica disks of a VM into agreement with its newest point.
#pragma once

#include <cstdint>
#include <functional>

#include "clusterd/site/journal/replica_disks.h"
#include "clusterd/site/journal/replica_job.h"
#include "resource-agents/block/image/seed.h"

namespace clusterd::site {

struct PreparationRequest {
  std::uint64_t definition = 0;     // counts the changes that can give a disk another place
  bool activates = false;           // an activation follows
  std::function<bool()> is_pinned;  // not used with `activates`
  const block::SeedDisks& seed;
};

// Opens the journal, begins it again in a new term, moves and seeds disks, and completes an
// interrupted rewind. Returns the disks that may be written. Blocks. Fails if the journal or a disk
// is missing, foreign or unusable, and may then be repeated.
[[nodiscard]] Result<ReplicaDisks> prepare_replica(const ReplicaJob& job,
                                                   const PreparationRequest& request);

// Creates the directories of the log files in `xml`, without which the VM cannot start. A failure
// is only logged, because it must not stop the replication.
void provide_log_directories(const ReplicaJob& job, const std::string& xml);

}  // namespace clusterd::site
