// The memory that jobs need, most of which holds the index of their repository.
#pragma once

#include <cstdint>

#include "clusterd/model/state.h"

namespace clusterd {

// The average size of restic's blobs, by its design document.
inline constexpr std::uint64_t kBytesPerBlob = 1 << 20;

// Returns the estimated peak of the job's restic in bytes, from the last known size of the index.
// A repository whose blobs were never counted has only those of this cluster's backups.
[[nodiscard]] std::uint64_t job_memory(const ClusterState& state, const BackupTask& task);

}  // namespace clusterd
