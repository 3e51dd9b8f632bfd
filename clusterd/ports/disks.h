// Disks: watches the disks of the VMs on this node, and removes the locks of ended QEMU
// processes and dead boots. No call blocks, even if a storage hangs; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/cluster/nfs.h"
#include "clusterd/model/vm/disks.h"

namespace clusterd {

using DisksEvent = std::variant<ReportDisks, LocksReleased, ReportNfsClient, NfsOwnerReleased>;

class Disks {
 public:
  virtual ~Disks() = default;

  // Posts ReportDisks when the status is first known, and whenever it changes.
  virtual void watch(const WatchDisks& request) = 0;
  virtual void unwatch(const UnwatchDisks& request) = 0;
  // Posts exactly one LocksReleased. A client that still responds is never blocklisted.
  virtual void release(const ReleaseLocks& request) = 0;
  // Posts ReportNfsClient at once, even without a mount, and whenever it changes. Also records the
  // kind of owner for the next boot.
  virtual void watch_nfs(const WatchNfsClient& request) = 0;
  // Posts exactly one NfsOwnerReleased, within a few seconds. Never releases an owner of this host.
  virtual void release_nfs(const ReleaseNfsOwner& request) = 0;
};

}  // namespace clusterd
