// Simulates operators who use the cluster during the faults, and who afterwards follow the
// runbooks: they accept a state and confirm deaths that the cluster cannot confirm itself.
#pragma once

#include "tests/sim/actor.h"
#include "tests/sim/cluster.h"

namespace clusterd::sim {

class Workload final : public Actor {
 public:
  Workload(SimCluster& cluster, std::uint64_t seed) : cluster_(cluster), seed_(seed) {}

  // Schedules operator commands between `begin` and `end`.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  // Disables all remaining scheduled commands.
  void quiet() override;
  // Returns false while a drained node has a VM that an earlier stop may still end.
  [[nodiscard]] bool wind_up() override;
  // Inspects every node and issues the commands that the cluster is waiting for.
  void unblock() override;

 private:
  using Act = void (Workload::*)(Prng&);
  struct WeightedAction {
    const char* name;
    std::uint32_t weight;
    Act act;
  };
  void plan(Schedule& schedule, SimTime begin, SimTime end, const WeightedAction* actions,
            Prng& prng, SimTime mean);
  void command_vm(Prng& prng);
  void change_priority(Prng& prng);
  void delete_vm(Prng& prng);
  void declare_all(Prng& prng);
  void fence_node(Prng& prng);
  void migrate_vm(Prng& prng);
  void cancel_task(Prng& prng);
  void drain(Prng& prng);
  void undrain(Prng& prng);
  void disarm(Prng& prng);
  void arm(Prng& prng);
  void shut_down(Prng& prng);
  void start_all(Prng& prng);
  void restore_nodes(const SimNode& node);
  void confirm_dead(Prng& prng);
  void change_credential(Prng& prng);
  void change_password(Prng& prng);
  void acknowledge(Prng& prng);
  void drill(Prng& prng);
  void apply(NodeId to, ApplyConfiguration what);
  [[nodiscard]] NodeId any_node(Prng& prng) const;
  void send_to_any_node(Prng& prng, ControlRequest request);

  SimCluster& cluster_;
  std::uint64_t seed_;
  bool quiet_ = false;
};

}  // namespace clusterd::sim
