#include "fencing/watchdog/watchdog_device.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/watchdog.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "clusterd/os/file.h"

namespace clusterd::watchdog {

Result<std::unique_ptr<WatchdogDevice>> WatchdogDevice::open(const std::string& path,
                                                             std::chrono::seconds timeout) {
  struct stat found {};
  if (stat(path.c_str(), &found) != 0) return system_error(path, errno);
  const bool is_fifo = S_ISFIFO(found.st_mode);
  if (!is_fifo && !S_ISCHR(found.st_mode)) return Error{path + " is not a character device"};
  const int fd = ::open(path.c_str(), O_WRONLY | O_CLOEXEC | (is_fifo ? O_NONBLOCK : 0));
  if (fd < 0 && errno == EBUSY) {
    return Error{path + " is in use; check systemd (RuntimeWatchdogSec), wdmd and sbd"};
  }
  if (fd < 0) return system_error(path, errno);
  std::unique_ptr<WatchdogDevice> device(new WatchdogDevice(fd, is_fifo));
  if (const Status set = device->set_up(timeout); !set) {
    const bool stopped = device->stop();
    return set.error().in(path + (stopped ? "" : " (started, and cannot be stopped)"));
  }
  return device;
}

Status WatchdogDevice::set_up(std::chrono::seconds timeout) {
  timeout_ = timeout;
  if (is_fifo_) {
    identity_ = "stand-in";
    unsafe_ = "the device is a FIFO, which is meant for tests";
    return feed();
  }
  watchdog_info info{};
  const int fd = fd_.get();
  if (ioctl(fd, WDIOC_GETSUPPORT, &info) != 0) {
    return system_error("cannot identify the watchdog", errno);
  }
  const auto* name = reinterpret_cast<const char*>(info.identity);
  identity_.assign(name, strnlen(name, sizeof info.identity));
  int seconds = static_cast<int>(timeout.count());
  // A device with a fixed timeout rejects the request. The timeout that it reports applies.
  if (ioctl(fd, WDIOC_SETTIMEOUT, &seconds) != 0 && errno != EOPNOTSUPP && errno != ENOTTY) {
    return system_error(fmt::format("cannot set a timeout of {} s", seconds), errno);
  }
  if (ioctl(fd, WDIOC_GETTIMEOUT, &seconds) != 0) {
    return system_error("cannot read the timeout", errno);
  }
  timeout_ = std::chrono::seconds(seconds);
  if (identity_ == "Software Watchdog") {
    unsafe_ = "softdog is a kernel timer, which stops when the host hangs or is suspended";
  } else if ((info.options & WDIOF_MAGICCLOSE) == 0) {
    unsafe_ = "the driver stops the watchdog when the process that feeds it dies";
  }
  return feed();
}

Status WatchdogDevice::feed() {
  const int fd = fd_.get();
  const bool fed = is_fifo_ ? write(fd, "", 1) == 1 : ioctl(fd, WDIOC_KEEPALIVE, 0) == 0;
  return fed ? ok_status() : system_error("cannot feed the watchdog", errno);
}

bool WatchdogDevice::stop() {
  int off = WDIOS_DISABLECARD;
  if (!is_fifo_ && ioctl(fd_.get(), WDIOC_SETOPTIONS, &off) != 0) return false;
  return write(fd_.get(), "V", 1) == 1;  // the kernel's "magic close" character
}

}  // namespace clusterd::watchdog
