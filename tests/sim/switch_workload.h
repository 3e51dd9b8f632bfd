// Checks that a failure of the cluster network alone resets no host whose watchdog was armed by
// default (R20).
#pragma once

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Reboots the switch of a cluster that has recovered from the faults of its run.
class SwitchWorkload final : public Actor {
 public:
  explicit SwitchWorkload(SimCluster& cluster) : cluster_(cluster) {}

  // Isolates every node for three leases, if any has `arm_watchdog: auto`.
  void conclude() override;

 private:
  SimCluster& cluster_;
};

}  // namespace clusterd::sim
