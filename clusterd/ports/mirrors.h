// Mirrors: observes and operates this node's DRBD resources. It makes no decision. No call blocks.
//
// The events about one mirror are posted in the order in which their facts were read. At its start,
// the adapter posts an event with serial 0 for each mirror that an earlier daemon has left behind,
// so that the engine can remove those that are no longer declared.
#pragma once

#include <variant>

#include "clusterd/model/vm/mirror.h"

namespace clusterd {

using MirrorEvent = std::variant<MirrorObserved>;

class Mirrors {
 public:
  virtual ~Mirrors() = default;

  // Stores the setup, gives or withdraws the permit, and then reads and posts the facts (M3). From
  // then on, it posts them whenever they change. None of this waits for a running action or changes
  // the resource. A permit survives a restart of the daemon, but not a reboot.
  virtual void watch(const WatchMirror& request) = 0;

  // Runs an action with the latest setup; only `remove` needs none. Posts exactly one event with
  // `action_ended`, when the action can no longer take effect. The caller awaits that before its
  // next action on the mirror. A successful `remove` ends the observation.
  virtual void run(const RunMirrorAction& request) = 0;
};

}  // namespace clusterd
