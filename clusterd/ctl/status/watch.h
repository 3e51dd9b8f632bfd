// `clusterctl status --watch`.
#pragma once

#include <cstddef>
#include <string>

#include "clusterd/ctl/core/session.h"
#include "clusterd/ctl/vm/vm_list.h"

namespace clusterd::ctl {

// Prints the status every second until a signal ends the program. On a terminal and without --json
// it redraws the alternate screen. Returns the exit code only if the first query fails.
[[nodiscard]] int watch_status(const Options& options, const VmSelection& selection);

struct ScreenSize {
  std::size_t rows = 24;
  std::size_t columns = 80;
};

// Returns the terminal output that replaces the screen's content with `text`. Long lines are
// truncated. If there are too many lines, the last row shows how many are omitted.
[[nodiscard]] std::string render_frame(const std::string& text, ScreenSize size);

}  // namespace clusterd::ctl
