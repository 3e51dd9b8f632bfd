// Creates the daemon's adapters and connects them to the Driver, which runs the engine.
#pragma once

#include "clusterd/base/result.h"
#include "clusterd/config/node_settings.h"

namespace clusterd::node_daemon {

// Runs until a signal or the controller stops the daemon, and returns the exit status. Fails if the
// daemon cannot start.
[[nodiscard]] Result<int> run_daemon(const config::NodeSettings& settings);

}  // namespace clusterd::node_daemon
