#include "fencing/watchdog/software_reset.h"

#include <fmt/core.h>
#include <linux/major.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <cerrno>
#include <filesystem>
#include <string>
#include <system_error>

#include "clusterd/base/result.h"
#include "clusterd/os/file.h"

namespace clusterd::watchdog {
namespace {

constexpr unsigned kWatchdogMinor = 130;  // of /dev/watchdog, which is another name of watchdog0
// PROC_PID_INIT_INO in Linux, include/linux/proc_ns.h.
constexpr const char* kInitialPidNamespace = "pid:[4026531836]";

}  // namespace

Status require_running_watchdog(const std::string& device, const std::string& sysfs) {
  struct stat found{};
  if (stat(device.c_str(), &found) != 0) return system_error(device, errno);
  if (!S_ISCHR(found.st_mode)) return Error{device + " is not a character device"};
  const std::string entry =
      found.st_rdev == makedev(MISC_MAJOR, kWatchdogMinor)
          ? sysfs + "/class/watchdog/watchdog0"
          : fmt::format("{}/dev/char/{}:{}", sysfs, major(found.st_rdev), minor(found.st_rdev));
  std::error_code missing;
  if (std::filesystem::read_symlink(entry + "/subsystem", missing).filename() != "watchdog") {
    return Error{fmt::format("{} does not list {} as a watchdog", sysfs, device)};
  }
  const auto state = read_file(entry + "/state");
  if (!state) return state.error();
  if (state.value() != "active\n") {
    return Error{fmt::format("{} does not list {} as active", sysfs, device)};
  }
  return ok_status();
}

Status require_initial_pid_namespace(const std::string& link) {
  std::error_code error;
  const std::filesystem::path name = std::filesystem::read_symlink(link, error);
  if (error) return system_error(link, error.value());
  if (name != kInitialPidNamespace) return Error{"this process runs in a container"};
  return ok_status();
}

}  // namespace clusterd::watchdog
