// Mirrored disks in random runs: their declarations, their faults, and an operator.
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

struct DrbdEnd;

// Returns whether a run with this seed has mirrors.
[[nodiscard]] bool draws_mirrors(std::uint64_t seed);
// Puts some VMs on mirrors, and removes the rules that would bar them from their nodes.
void draw_mirrors(SimOptions& sim);
// Returns whether one node has a copy of every mirror of the plan's VMs, or they have no mirror.
[[nodiscard]] bool has_node_with_all_mirrors(const ClusterState& state, const PlanState& plan);
// The same for the mirrors in their declarations, which a recovered VM may not use yet.
[[nodiscard]] bool has_node_with_declared_mirrors(const ClusterState& state, const PlanState& plan);
// Sends a `clusterctl mirror` command for the copy on `node`, and informs the checker.
ClientId command_mirror(SimCluster& cluster, NodeId via, MirrorCommandKind kind,
                        const std::string& mirror, NodeId node = {});

class MirrorWorkload final : public Actor {
 public:
  explicit MirrorWorkload(SimCluster& cluster);

  // Schedules faults and commands between `begin` and `end`.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  // Ends them, and repairs the links, hosts and disks.
  void quiet() override;
  // Follows the runbooks, but only for mirrors that have lost a disk or had an operator's decision.
  // All others must recover by themselves.
  void unblock() override;
  // Requires that a verification finds exactly the mirrors whose copies differ, and repairs those.
  void clean_up() override;

 private:
  void gather_copies(const SimNode& via, const PlanState& plan);
  void withdraw_stalled_move(const SimNode& via, const std::string& name);
  // Repairs one copy, or notes that the mirror needs a choice. Returns whether it has reset the
  // copy's host, which may have invalidated `via`.
  bool attend_copy(const SimNode& via, const std::string& name, NodeId id);
  // Accepts one copy of the mirror, or discards one.
  void choose_copy(const SimNode& via, const std::string& name);
  void check_verification();
  void end_periodic_verification();
  // A declared copy, chosen at random.
  struct Target {
    std::string name;
    DrbdEnd& end;
    DrbdEnd& peer;
    NodeId via;  // receives the commands
  };
  using Act = void (MirrorWorkload::*)(const Target&, Prng&);

  void act_on_any_copy(Act act, Prng& prng);
  void later(SimTime delay, std::function<void()> action);
  [[nodiscard]] bool may_lose(const Target& target) const;
  void cut_link(const Target& target, Prng& prng);
  void cut_power(const Target& target, Prng& prng);
  void fail_disk(const Target& target, Prng& prng);
  void hang_disk(const Target& target, Prng& prng);
  void replace_disk(const Target& target, Prng& prng);
  void disturb_host(const Target& target, Prng& prng);
  void interrupt(const Target& target, Prng& prng);
  void interrupt_transition(const Target& target, Prng& prng);
  void interrupt_migration(const Target& target, Prng& prng);
  void declare_during_migration(const Target& target, Prng& prng);
  void verify_during_drain(const Target& target, Prng& prng);
  void use_drbdadm(const Target& target, Prng& prng);
  void command(const Target& target, Prng& prng);
  void redeclare(const Target& target, Prng& prng);

  SimCluster& cluster_;
  SimMirrors& mirrors_;
  Prng prng_;
  bool quiet_ = false;
  std::set<std::string> attended_;          // the mirrors that may need an operator
  std::map<std::string, NodeId> given_up_;  // the only copy of a mirror that may be lost
};

}  // namespace clusterd::sim
