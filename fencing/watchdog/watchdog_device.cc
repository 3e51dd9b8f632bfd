#include "fencing/watchdog/watchdog_device.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/watchdog.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "clusterd/os/file.h"

namespace clusterd::watchdog {

Result<std::unique_ptr<WatchdogDevice>> WatchdogDevice::open(const std::string& path,
                                                             std::chrono::seconds timeout,
                                                             FakeDriver fake) {
  struct stat found{};
  if (stat(path.c_str(), &found) != 0) return system_error(path, errno);
  const bool is_fifo = S_ISFIFO(found.st_mode);
  if (!is_fifo && !S_ISCHR(found.st_mode)) return Error{path + " is not a character device"};
  const int fd = ::open(path.c_str(), O_WRONLY | O_CLOEXEC | (is_fifo ? O_NONBLOCK : 0));
  if (fd < 0 && errno == EBUSY) {
    return Error{path + " is in use; check systemd (RuntimeWatchdogSec), wdmd and sbd"};
  }
  if (fd < 0) return system_error(path, errno);
  std::unique_ptr<WatchdogDevice> device(new WatchdogDevice(fd, is_fifo, std::move(fake)));
  if (const Status set = device->set_up(timeout); !set) {
    const bool stopped = device->stop();
    return set.error().in(path + (stopped ? "" : " (started, and cannot be stopped)"));
  }
  return device;
}

WatchdogDevice::WatchdogDevice(int fd, bool is_fifo, FakeDriver fake)
    : fd_(fd), is_fifo_(is_fifo && !fake), fake_(is_fifo ? std::move(fake) : nullptr) {}

int WatchdogDevice::control(unsigned long request, void* argument) const {
  return fake_ ? fake_(request, argument) : ioctl(fd_.get(), request, argument);
}

// At its pretimeout, hpwdt stops the watchdog and panics the kernel. That is 9 s before the timeout
// by default, which can be earlier than the next feed (Linux, drivers/watchdog/hpwdt.c).
Status WatchdogDevice::clear_pretimeout(bool is_supported) {
  int seconds = 0;
  if (control(WDIOC_GETPRETIMEOUT, &seconds) != 0) {
    return is_supported ? system_error("cannot read the pretimeout", errno) : ok_status();
  }
  if (seconds == 0) return ok_status();
  seconds = 0;
  if (control(WDIOC_SETPRETIMEOUT, &seconds) != 0 || control(WDIOC_GETPRETIMEOUT, &seconds) != 0) {
    return system_error("cannot clear the pretimeout, which could panic the host", errno);
  }
  if (seconds == 0) return ok_status();
  return Error{
      fmt::format("the driver keeps a pretimeout of {} s, which could panic the host", seconds)};
}

Status WatchdogDevice::set_up(std::chrono::seconds timeout) {
  timeout_ = timeout;
  if (is_fifo_) {
    identity_ = "stand-in";
    unsafe_ = "the device is a FIFO, which is meant for tests";
    return feed();
  }
  watchdog_info info{};
  if (control(WDIOC_GETSUPPORT, &info) != 0) {
    return system_error("cannot identify the watchdog", errno);
  }
  const auto* name = reinterpret_cast<const char*>(info.identity);
  identity_.assign(name, strnlen(name, sizeof info.identity));
  // The device is already running, and a shorter timeout would bring the pretimeout forward.
  if (Status cleared = clear_pretimeout((info.options & WDIOF_PRETIMEOUT) != 0); !cleared) {
    return cleared;
  }
  int seconds = static_cast<int>(timeout.count());
  // A device with a fixed timeout rejects the request. The timeout that it reports applies.
  if (control(WDIOC_SETTIMEOUT, &seconds) != 0 && errno != EOPNOTSUPP && errno != ENOTTY) {
    return system_error(fmt::format("cannot set a timeout of {} s", seconds), errno);
  }
  if (control(WDIOC_GETTIMEOUT, &seconds) != 0) {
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
  const bool fed = is_fifo_ ? write(fd_.get(), "", 1) == 1 : control(WDIOC_KEEPALIVE, nullptr) == 0;
  return fed ? ok_status() : system_error("cannot feed the watchdog", errno);
}

std::optional<int> WatchdogDevice::counter() const {
  // This device counts in steps of up to 32 s (Linux, drivers/watchdog/nic7018_wdt.c).
  if (is_fifo_ || identity_ == "NIC7018 Watchdog") return std::nullopt;
  int seconds = 0;
  if (control(WDIOC_GETTIMELEFT, &seconds) != 0) return std::nullopt;
  // Drivers such as wdat_wdt report 0 if they cannot read a counter. iTCO_wdt always can.
  return seconds != 0 || identity_ == "iTCO_wdt" ? std::optional(seconds) : std::nullopt;
}

bool WatchdogDevice::stop() {
  int off = WDIOS_DISABLECARD;
  if (!is_fifo_ && control(WDIOC_SETOPTIONS, &off) != 0) return false;
  return write(fd_.get(), "V", 1) == 1;  // the kernel's "magic close" character
}

}  // namespace clusterd::watchdog
