// DiskProbe reads a block of a device periodically. A child process does that, because a thread
// that waits for a hung disk would keep the daemon from exiting.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/child_process.h"

namespace clusterd::drbd {

class DiskProbe {
 public:
  using Clock = std::chrono::steady_clock;
  // Linux's default for SCSI and NVMe commands.
  static constexpr std::chrono::seconds kTimeout{30};

  // The first read is overdue after `first_timeout`, and each later one after kTimeout.
  explicit DiskProbe(std::chrono::seconds first_timeout = kTimeout) : timeout_(first_timeout) {}

  // Collects the result of the running read, or begins one if it is due. Returns whether a read has
  // failed since the last call. Does not wait for the disk, and never runs two reads at once.
  [[nodiscard]] bool poll(const std::string& device, Clock::time_point now);

  // Returns an error if the last read has failed, is overdue or could not be started.
  [[nodiscard]] const Status& status() const { return status_; }
  // Returns whether the last read has succeeded, and no other one is running.
  [[nodiscard]] bool is_readable() const { return began_ && !reader_ && status_.ok(); }
  // Returns whether the running read is overdue.
  [[nodiscard]] bool is_hung() const { return is_hung_; }
  // Returns how many reads have succeeded.
  [[nodiscard]] std::uint64_t reads() const { return reads_; }

 private:
  std::chrono::seconds timeout_;
  bool is_hung_ = false;
  std::uint64_t reads_ = 0;
  std::optional<ChildProcess> reader_;
  std::optional<Clock::time_point> began_;  // the last read
  Status status_ = ok_status();
};

}  // namespace clusterd::drbd
