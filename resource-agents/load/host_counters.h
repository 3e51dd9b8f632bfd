// Reads the counters of this host from the kernel.
#pragma once

#include <filesystem>

#include "resource-agents/load/load_history.h"

namespace clusterd::load_sampler {

// Returns the counters in `root`/proc and `root`/sys, without those that cannot be read. It counts
// only disks and interfaces that are hardware, because the devices on top of them carry the same
// data. It accesses no storage.
[[nodiscard]] Readings read_host_counters(const std::filesystem::path& root = "/");

}  // namespace clusterd::load_sampler
