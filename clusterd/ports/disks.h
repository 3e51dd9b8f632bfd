// Disks: watches the disks of the VMs on this node, and removes the RBD locks of ended QEMU
// processes. No call blocks, even if a storage hangs; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/vm/disks.h"

namespace clusterd {

using DisksEvent = std::variant<ReportDisks, LocksReleased>;

class Disks {
 public:
  virtual ~Disks() = default;

  // Posts ReportDisks when the status is first known, and whenever it changes.
  virtual void watch(const WatchDisks& request) = 0;
  virtual void unwatch(const UnwatchDisks& request) = 0;
  // Posts exactly one LocksReleased. A client that still responds is never blocklisted.
  virtual void release(const ReleaseLocks& request) = 0;
};

}  // namespace clusterd
