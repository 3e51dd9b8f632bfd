// Injects the faults that become node conditions, stalls the ring, and checks evacuations (R36).
#pragma once

#include <functional>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

// These two repeat the engine's queries on conditions, so that the checkers share no code with it.
[[nodiscard]] ConditionPolicy configured_policy(const ClusterState& state, const ConditionKey& key);
[[nodiscard]] bool most_members_have(const ClusterState& state, const ConditionKey& key);

// In some runs, draws the settings of conditions, and gives VMs a bridge or a migration policy.
void draw_conditions(SimOptions& sim);

class ConditionWorkload final : public Actor {
 public:
  explicit ConditionWorkload(SimCluster& cluster);

  // Schedules faults between `begin` and `end`: conditions in the runs that draw_conditions() has
  // selected, and stalls of the ring in an independent share of the runs.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  // Ends the faults, except the external ones, and disables the remaining scheduled ones.
  void quiet() override;
  // Clears the external faults, and requires all conditions to end within their hold time. This
  // includes the conditions that faults of libvirt and of the storage have left.
  void clean_up() override;
  // In a settled cluster, requires that a lasting fault is evacuated if a node is free, and that
  // faults which follow the VM move it only a few times.
  void check(Prng& prng) override;

 private:
  void inject(Prng& prng);
  void stall(Prng& prng);
  void set_fault(NodeId node, ConditionKind kind, bool present);
  // Runs the action after the delay, unless quiet() has been called by then.
  void later(SimTime delay, std::function<void()> action);
  // Gives the VM's node a fault until the VM has left. Returns false if the VM cannot migrate.
  [[nodiscard]] bool evacuate(VmId vm);

  SimCluster& cluster_;
  Prng prng_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim
