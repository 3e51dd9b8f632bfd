// DiskProbe reads a block of a device periodically. A child process does that, because a thread
// that waits for a hung disk would keep the daemon from exiting.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/child_process.h"

namespace clusterd::drbd {

class DiskProbe {
 public:
  using Clock = std::chrono::steady_clock;

  // Collects the result of the running read, or begins one if it is due. Returns whether a read has
  // failed since the last call. Does not wait for the disk, and never runs two reads at once.
  [[nodiscard]] bool poll(const std::string& device, Clock::time_point now);

  // Returns an error if the last read has failed, is overdue or could not be started.
  [[nodiscard]] const Status& status() const { return status_; }
  // Returns whether the last read has succeeded, and no other one is running.
  [[nodiscard]] bool is_readable() const { return began_ && !reader_ && status_.ok(); }

 private:
  std::optional<ChildProcess> reader_;
  std::optional<Clock::time_point> began_;  // the last read
  Status status_ = ok_status();
};

}  // namespace clusterd::drbd
