// The automatic heartbeat files that this node has used, beside which copies of firmware files may
// be (R32). Its current ones are not enough: such a file can move to another directory, and a node
// that has booted can start a VM before it has proven again that it shares the file system.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"

namespace clusterd::firmware_copies {

// Returns their paths, the most recent first. `state_dir` is the daemon's. Fails on an I/O error.
[[nodiscard]] Result<std::vector<std::string>> read_known_files(const std::string& state_dir);

// Adds the automatic files among `paths` durably, and drops the oldest of too many. Fails on an I/O
// error.
[[nodiscard]] Status add_known_files(const std::string& state_dir,
                                     const std::set<std::string>& paths);

}  // namespace clusterd::firmware_copies
