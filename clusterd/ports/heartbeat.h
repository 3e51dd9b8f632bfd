// Heartbeat: writes this node's heartbeats to shared storage and reads those of the other nodes,
// and runs its LeaseRenewer. No call blocks, even if the storage hangs; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/cluster/storage.h"
#include "clusterd/model/cluster/watchdog.h"

namespace clusterd {

using HeartbeatEvent = std::variant<StorageObserved, RenewerReported>;

class Heartbeat {
 public:
  virtual ~Heartbeat() = default;

  // The configuration applies until the next call, even if the daemon exits. StorageObserved is
  // posted when the status of a storage is first known, and whenever it changes.
  virtual void configure(const ConfigureHeartbeat& request) = 0;
  // RenewerReported is posted once the request is in force, or once it is certain that no renewer
  // runs. It is not posted while the renewer hangs.
  virtual void configure_renewer(const ConfigureRenewer& request) = 0;
};

}  // namespace clusterd
