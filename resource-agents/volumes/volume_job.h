// One attempt to create or delete a volume, for every kind of storage.
#pragma once

#include "clusterd/model/vm/volume.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::volumes {

// Blocks until the attempt has ended, and returns its result. See Volumes::run() for its promises.
[[nodiscard]] VolumeJobEnded run_volume_job(const block::JobContext& context,
                                            const RunVolumeJob& request);

}  // namespace clusterd::volumes
