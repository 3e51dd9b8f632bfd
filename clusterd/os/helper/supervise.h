// Supervision of programs that do not follow protocol.h, such as those of QEMU and restic.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/child_process.h"

namespace clusterd::helper {

// Detects a program that is stopped, or that waits for its storage. It uses the kernel's counters
// for that process, which do not include its running children. An idle program may still print its
// status and renew a lock, so a little activity is no progress.
class StallDetector {
 public:
  StallDetector(pid_t pid, Duration timeout) : pid_(pid), timeout_(timeout) {}

  // Returns true after `timeout` without progress. `printed` is the size of the output so far.
  [[nodiscard]] bool has_stalled(std::uint64_t printed = 0);

 private:
  [[nodiscard]] std::int64_t transferred() const;
  [[nodiscard]] Duration processor_time() const;

  pid_t pid_;
  Duration timeout_;
  std::chrono::steady_clock::time_point since_ = std::chrono::steady_clock::now();
  std::int64_t bytes_ = 0;
  Duration work_{0};
};

// Waits until the program has exited, and returns whether its exit status was 0. Calls `check`
// every 20 ms, and fails as soon as that does; the program is then still running.
[[nodiscard]] Result<bool> supervise(ChildProcess& process,
                                     const ChildProcess::OutputHandler& on_output,
                                     const std::function<Status()>& check);

}  // namespace clusterd::helper
