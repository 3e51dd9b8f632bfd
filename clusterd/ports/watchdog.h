// Watchdog: this node's hardware watchdog. No call blocks; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/cluster/watchdog.h"

namespace clusterd {

using WatchdogEvent = std::variant<WatchdogChanged>;

class Watchdog {
 public:
  virtual ~Watchdog() = default;

  // Extends the lease to an absolute deadline, so a delayed request cannot extend it too far. The
  // lease remains in force if the daemon exits, and the next daemon can renew it.
  virtual void renew(const RenewWatchdog& request) = 0;
  virtual void close() = 0;
};

}  // namespace clusterd
