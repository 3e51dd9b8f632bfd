// Rejects the paths that not every operation can use.
//
// libvirt writes a tab or a line break into its XML without an escape, and reads it back as a space
// when it migrates a domain or restarts. The facts of a domain replace the other control
// characters, and XML cannot contain a noncharacter. Spaces, commas, colons and quotes are usable,
// because QEMU receives its options as JSON.
#pragma once

#include <cstddef>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// In bytes. The header of a qcow2 image cannot name a longer backing file.
inline constexpr std::size_t kMaxDiskPath = 1023;

// Returns an error for each unusable path in `change.upsert`, or a warning if it may have been in
// use before. Only the proposing node calls it, so the log never rejects for this reason.
[[nodiscard]] std::vector<Finding> check_new_paths(const ClusterState& state,
                                                   const ChangeConfiguration& change);

}  // namespace clusterd
