// The clock for watchdog leases and storage heartbeats, comparable between the processes of a host.
// It keeps running while the host is suspended, so a suspension counts against the lease (R20).
#pragma once

#include <time.h>

#include "clusterd/base/time.h"

namespace clusterd::watchdog {

[[nodiscard]] inline Instant boottime() {
  timespec now{};
  clock_gettime(CLOCK_BOOTTIME, &now);
  return Instant(Duration(now.tv_sec * 1000 + now.tv_nsec / 1000000));
}

}  // namespace clusterd::watchdog
