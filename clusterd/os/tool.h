// Runs another program to completion. This blocks, so the daemon's main loop must not call it.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"

namespace clusterd {

enum class ToolStderr { discarded, captured };

struct ToolResult {
  bool succeeded = false;  // the exit status was 0
  std::string output;      // the first 1 MiB
};

// Runs `command` as a ChildProcess with the caller's environment and no input. A program name
// without a slash is searched in PATH. Fails if the program cannot be started, or if it exceeds
// `timeout`, in which case it is killed. `pass_fds` are those of SpawnRequest.
[[nodiscard]] Result<ToolResult> run_tool(std::vector<std::string> command, Duration timeout,
                                          ToolStderr errors, std::vector<int> pass_fds = {});

}  // namespace clusterd
