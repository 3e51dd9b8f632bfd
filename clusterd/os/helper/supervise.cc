#include "clusterd/os/helper/supervise.h"

#include <fmt/core.h>

#include <algorithm>
#include <ctime>
#include <fstream>

namespace clusterd::helper {

bool StallDetector::has_stalled(std::uint64_t printed) {
  constexpr std::int64_t kActiveBytes = 32 * 1024;
  const auto now = std::chrono::steady_clock::now();
  const std::int64_t bytes = transferred() - static_cast<std::int64_t>(printed);
  const Duration work = processor_time();
  if (bytes - bytes_ >= kActiveBytes || work - work_ >= std::max(timeout_ / 20, Duration(100))) {
    since_ = now;
    bytes_ = bytes;
    work_ = work;
  }
  return now - since_ > timeout_;
}

std::int64_t StallDetector::transferred() const {
  std::ifstream counters(fmt::format("/proc/{}/io", pid_));
  std::string label;
  std::int64_t read = 0;
  std::int64_t written = 0;
  counters >> label >> read >> label >> written;
  return read + written;
}

Duration StallDetector::processor_time() const {
  clockid_t clock{};
  timespec used{};
  if (::clock_getcpuclockid(pid_, &clock) != 0 || ::clock_gettime(clock, &used) != 0) return work_;
  return Duration(used.tv_sec * 1000 + used.tv_nsec / 1'000'000);
}

Result<bool> supervise(ChildProcess& process, const ChildProcess::OutputHandler& on_output,
                       const std::function<Status()>& check) {
  while (process.exit_fd() >= 0) {
    if (const Status going = check(); !going) return going.error();
    if (const auto ended = process.wait(Duration(20), on_output)) return ended->succeeded();
  }
  return Error{"cannot watch a program: out of file descriptors"};
}

}  // namespace clusterd::helper
