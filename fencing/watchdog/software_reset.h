// The reset of a host whose hardware watchdog has not fired (R20), and the conditions for it.
//
// The only implementation that resets anything is in server/, so no test and no other program can
// link it. The functions here only read.
#pragma once

#include <string>

#include "clusterd/base/result.h"

namespace clusterd::watchdog {

class SoftwareReset {
 public:
  virtual ~SoftwareReset() = default;

  // Fails unless reset() can take the place of the watchdog `device`.
  [[nodiscard]] virtual Status check(const std::string& device) const = 0;
  // Resets the host at once, without a sync. Fails if check() does.
  [[nodiscard]] virtual Status reset(const std::string& device) = 0;
};

// Fails unless `device` is a character device that `sysfs` lists as a watchdog that is running. The
// device is not opened.
[[nodiscard]] Status require_running_watchdog(const std::string& device, const std::string& sysfs);
// Fails unless `link`, such as /proc/self/ns/pid, is the kernel's initial PID namespace. A process
// in any other one shares the kernel with more than its own node.
[[nodiscard]] Status require_initial_pid_namespace(const std::string& link);

}  // namespace clusterd::watchdog
