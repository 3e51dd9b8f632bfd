// Snapshots in random runs: an operator creates, deletes and clones them, and reverts to them,
// whether or not that is possible at the moment. BackupWorkload aims its faults at their jobs.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Returns whether the site with this seed has the workload.
[[nodiscard]] bool draws_snapshots(std::uint64_t seed);

// Returns a request that waits for its task. That of a revert counts as a confirmation (D8).
[[nodiscard]] SnapshotCommand snapshot_command(SimCluster& cluster, SnapshotAction action, VmId vm,
                                               const std::string& name);
// Returns the names of the VM's snapshots that the state calls ready, the oldest first.
[[nodiscard]] std::vector<std::string> ready_snapshots(const ClusterState& state, VmId vm);
// Returns the request that copies the disk `target` of a snapshot to the new volume `volume`.
[[nodiscard]] VolumeCommand volume_clone(VmId vm, const DiskSnapshot& snapshot,
                                         const std::string& target, const std::string& volume);

class SnapshotWorkload final : public Actor {
 public:
  explicit SnapshotWorkload(SimCluster& cluster) : cluster_(cluster) {}

  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  void quiet() override { quiet_ = true; }
  // Cancels the jobs that wait for an operator, and requires that all others end (L1).
  void check(Prng& prng) override;

 private:
  void act(Prng& prng);
  void clone(const SimNode& via, VmId vm, Prng& prng);

  SimCluster& cluster_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim
