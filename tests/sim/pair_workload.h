// Fault-tolerant VMs in random runs. The nemesis and the other workloads treat them like any VM.
#pragma once

#include <string>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Adds one or two fault-tolerant VMs to `permille` of the clusters, mostly with room for their
// secondaries. It must be the last draw, because it removes what such a VM cannot have.
void draw_pairs(SimOptions& sim, std::uint32_t permille);

// Describes, without a subject, what keeps the VM's pair from being at rest (L1). Returns an empty
// string if nothing does.
[[nodiscard]] std::string pair_problem(const SimWorld& world, const ClusterState& state, VmId vm,
                                       ClusterTime now);

class PairWorkload final : public Actor {
 public:
  explicit PairWorkload(SimCluster& cluster) : cluster_(cluster) {}

  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  void quiet() override { quiet_ = true; }
  // Sets the key again, and restarts a VM that runs without it.
  [[nodiscard]] bool wind_up() override;
  // Restarts a VM whose QEMU was replaced by a revert with virsh, as its alarm advises.
  void unblock() override;
  // Requires that each VM which the status calls protected survives the loss of its primary.
  void check(Prng& prng) override;

 private:
  void act(Prng& prng);
  void strike(SimNode& node, VmId vm, Prng& prng);
  void declare(const SimNode& via, VmId vm, bool is_fault_tolerant);

  SimCluster& cluster_;
  bool quiet_ = false;
  int repairs_ = 0;  // `apply` may reject them
};

}  // namespace clusterd::sim
