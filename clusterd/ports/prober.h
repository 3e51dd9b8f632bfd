// Prober: runs the health checks of the guests on this node. No call blocks; results arrive as
// events, and engine/vm/health evaluates them.
#pragma once

#include <variant>

#include "clusterd/model/vm/health.h"

namespace clusterd {

using ProberEvent = std::variant<GuestChecked, GuestRepaired, GuestCommandEnded,
                                 GuestAddressesChanged, GuestDisksSampled>;

class Prober {
 public:
  virtual ~Prober() = default;

  // Runs each check of the policy at its own interval, until unwatch() or until a watch() of the
  // same VM with another number. A check has at most one probe in progress. A timeout is a failure.
  virtual void watch(const WatchGuest& request) = 0;
  // Reads the guest's addresses about once a minute while a check passes, and posts them when they
  // change. Has no effect if the watch has ended.
  virtual void track_addresses(const TrackGuestAddresses& request) = 0;
  // No event for this VM is posted after the call. Has no effect if the VM is not watched.
  virtual void unwatch(const UnwatchGuest& request) = 0;
  // Posts GuestRepaired once, within the policy's repair_timeout, unless the watch has ended.
  virtual void repair(const RepairGuest& request) = 0;
  // Posts GuestCommandEnded once.
  virtual void run(const RunInGuest& request) = 0;
  // Replaces the hosts whose addresses are rejected when a guest agent reports them. Applies to
  // every probe that begins after the call. Cannot fail.
  virtual void exclude(const ExcludeFromProbes& hosts) = 0;
};

}  // namespace clusterd
