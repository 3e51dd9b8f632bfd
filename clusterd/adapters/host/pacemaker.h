// Detects a Pacemaker on this host, which would manage the same VMs as clusterd.
#pragma once

#include <string>

namespace clusterd::host {

// Returns whether root runs Pacemaker outside a container. Processes that /proc hides from the
// caller are not found. Reads a file for each process, so it must not run on the main loop. `root`
// is prepended to all paths.
[[nodiscard]] bool is_pacemaker_running(const std::string& root = "");

}  // namespace clusterd::host
