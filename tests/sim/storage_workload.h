// Makes the shared storage hang on one host or on all, and checks the response (R38).
#pragma once

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Hangs the storage of the VM's host in a settled cluster. Reports a violation if the VM is still
// there after the timeout, an evacuation and a fence, although all VMs of that host could leave.
void check_hang_on_one_host(SimCluster& cluster, VmId vm);

// Hangs the storage on all hosts of a settled cluster, and repairs them a few seconds apart.
// Reports a violation if a host is fenced or a guest is restarted.
void check_hang_on_all_hosts(SimCluster& cluster, Prng& prng);

// Nemesis injects the same faults among all others.
class StorageWorkload final : public Actor {
 public:
  explicit StorageWorkload(SimCluster& cluster) : cluster_(cluster) {}

  // In some runs with heartbeats, performs one of the two checks.
  void check(Prng& prng) override;

 private:
  SimCluster& cluster_;
};

}  // namespace clusterd::sim
