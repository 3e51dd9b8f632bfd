// `clusterctl vm console --graphical`: shows the screen of a VM in remote-viewer.
#pragma once

#include <string>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns the exit code when the window or the console has been closed.
[[nodiscard]] int view_screen(const Options& options, const std::string& vm);

}  // namespace clusterd::ctl
