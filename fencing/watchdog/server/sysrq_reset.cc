#include "fencing/watchdog/server/sysrq_reset.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/statfs.h>
#include <unistd.h>

#include <cerrno>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "fencing/watchdog/software_reset.h"

namespace clusterd::watchdog {
namespace {

// The unit mounts the kernel's file here, because its sandbox makes the one in /proc read-only.
constexpr const char* kTrigger = "/run/clusterd/sysrq-trigger";

}  // namespace

Status SysrqReset::check(const std::string& device) const {
  if (Status host = require_initial_pid_namespace("/proc/self/ns/pid"); !host) return host;
  if (Status running = require_running_watchdog(device, "/sys"); !running) return running;
  struct statfs mounted{};
  if (statfs(kTrigger, &mounted) != 0 || mounted.f_type != PROC_SUPER_MAGIC) {
    return Error{std::string(kTrigger) + " is not mounted; see clusterd-watchdog(8)"};
  }
  return access(kTrigger, W_OK) == 0 ? ok_status() : system_error(kTrigger, errno);
}

// The setting kernel.sysrq restricts only the keyboard.
Status SysrqReset::reset(const std::string& device) {
  if (Status allowed = check(device); !allowed) return allowed;
  const Descriptor trigger(open(kTrigger, O_WRONLY | O_CLOEXEC));
  if (!trigger || write(trigger.get(), "b", 1) != 1) return system_error(kTrigger, errno);
  return Error{"the kernel has ignored the request"};
}

}  // namespace clusterd::watchdog
