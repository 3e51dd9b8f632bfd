// Changes of which disks a VM has, in random runs: an operator declares them, and guests eject
// them. The changes with virsh are a fault of the Nemesis.
#pragma once

#include <cstdint>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Gives the VMs of some runs up to three disks.
void draw_disks(SimOptions& sim, std::uint64_t seed);

// Adds, removes, replaces, retargets, swaps, excludes or enlarges disks of the VM in one apply, and
// may then restart it. Has no effect if the VM has no simulated devices, or if no node is active.
void change_disks(SimCluster& cluster, VmId vm, Prng& prng);
// Lets the guest eject one of its disks, if it runs.
void eject_disk(SimCluster& cluster, VmId vm, Prng& prng);

class DiskWorkload final : public Actor {
 public:
  explicit DiskWorkload(SimCluster& cluster) : cluster_(cluster) {}

  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  void quiet() override { quiet_ = true; }

 private:
  SimCluster& cluster_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim
