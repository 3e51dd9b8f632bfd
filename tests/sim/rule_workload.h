// Simulates an operator who changes placement rules, node labels and capacities while VMs run, and
// checks that the cluster repairs the violations (L4). The changes only add to the rules of the
// initial declarations, so the checkers may still rely on those.
#pragma once

#include <vector>

#include "clusterd/model/api/migration_report.h"
#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Describes a rule that forbids the VM to run on the node, given where the other VMs really run.
// Returns an empty string if there is none. It shares no code with the scheduler.
[[nodiscard]] std::string broken_rule(const SimWorld& world, const ClusterState& state, VmId id,
                                      NodeId node);

// In some runs, gives the nodes the labels `rack` and `host`, and reserves capacity for a rack.
void draw_racks(SimOptions& sim, std::uint64_t seed);

// Changes nothing in a run without racks.
class RuleWorkload final : public Actor {
 public:
  explicit RuleWorkload(SimCluster& cluster)
      : cluster_(cluster), prng_(cluster.options().seed ^ 0x72756c6573) {}

  // Schedules changes between `begin` and `end`.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  // Disables all remaining scheduled changes.
  void quiet() override { quiet_ = true; }
  // Tries to remove the added rules, with which a VM may fit nowhere. Returns true if there were
  // none.
  [[nodiscard]] bool wind_up() override;
  // Adds a few rules to a settled cluster. They must stop no VM, and their violations must be
  // repaired. So must those that the faults have left, even without racks.
  void check(Prng& prng) override;

 private:
  void check_changes();
  // Returns the rules of a VM without those that this workload has added, at either site.
  [[nodiscard]] std::optional<PlacementRules> initial_rules(const Declarations& initial,
                                                            const std::string& name,
                                                            const VmDeclaration& vm) const;
  [[nodiscard]] ApplyConfiguration draw_change(const ClusterState& state, Prng& prng) const;

  SimCluster& cluster_;
  Prng prng_;
  bool quiet_ = false;
  int denials_ = 0;  // how often admission control has rejected the change of wind_up()
};

// Sets `admission: warn` through `via`, without waiting for the reply. Admission control advises
// that when it rejects `vm manage` for a VM that the reserve cannot cover.
void relax_admission(SimCluster& cluster, const SimNode& via);

// Requires all repairs to end (L4), and then checks the violations that remain.
void finish_repairs(SimCluster& cluster);

// Requires that `reported` lists every violation in `state`, and that neither one migration nor two
// would repair it (L4). The cluster must have an authority.
void check_remaining_violations(SimCluster& cluster, const ClusterState& state,
                                const std::vector<ViolationReport>& reported);

}  // namespace clusterd::sim
