// WatchdogDevice wraps /dev/watchdog. Opening the device starts the timer, which then resets the
// host unless it is fed, even if this process dies. See Documentation/watchdog/watchdog-api.rst in
// the Linux kernel.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::watchdog {

// Takes the place of ioctl() on a FIFO, so that a test can emulate a driver.
using FakeDriver = std::function<int(unsigned long request, void* argument)>;

class WatchdogDevice {
 public:
  // Opens and starts the watchdog. Fails if the device is missing or busy, rejects `timeout`, or
  // keeps a pretimeout. Destroying the object leaves the watchdog running, unless stop() has
  // succeeded.
  [[nodiscard]] static Result<std::unique_ptr<WatchdogDevice>> open(const std::string& path,
                                                                    std::chrono::seconds timeout,
                                                                    FakeDriver fake = {});
  WatchdogDevice(const WatchdogDevice&) = delete;
  WatchdogDevice& operator=(const WatchdogDevice&) = delete;

  [[nodiscard]] Status feed();
  // Returns false if the watchdog cannot be stopped (nowayout). It must then be fed indefinitely.
  [[nodiscard]] bool stop();

  // Returns the seconds until the expiry, or nullopt if the driver has no usable counter.
  [[nodiscard]] std::optional<int> counter() const;
  // The timeout that the driver reports, which may differ from the requested one.
  [[nodiscard]] std::chrono::seconds timeout() const { return timeout_; }
  [[nodiscard]] const std::string& identity() const { return identity_; }
  // Returns why the device may fail to reset the host, or an empty string if it is reliable.
  [[nodiscard]] const std::string& unsafe() const { return unsafe_; }

 private:
  WatchdogDevice(int fd, bool is_fifo, FakeDriver fake);
  [[nodiscard]] int control(unsigned long request, void* argument) const;
  [[nodiscard]] Status clear_pretimeout(bool is_supported);
  [[nodiscard]] Status set_up(std::chrono::seconds timeout);

  Descriptor fd_;
  bool is_fifo_;  // the device is a FIFO, and a test emulates the hardware, but no driver
  FakeDriver fake_;
  std::chrono::seconds timeout_{0};
  std::string identity_;
  std::string unsafe_;
};

}  // namespace clusterd::watchdog
