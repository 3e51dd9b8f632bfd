// Heartbeat: writes this node's heartbeats to shared storage and reads those of the other nodes. No
// call blocks, even if the storage hangs; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/cluster/storage.h"

namespace clusterd {

using HeartbeatEvent = std::variant<StorageObserved>;

class Heartbeat {
 public:
  virtual ~Heartbeat() = default;

  // The configuration applies until the next call, even if the daemon exits. StorageObserved is
  // posted when the status of a storage is first known, and whenever it changes.
  virtual void configure(const ConfigureHeartbeat& request) = 0;
};

}  // namespace clusterd
