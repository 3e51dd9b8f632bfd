// Checks that no VM waits for an operator or for a long timer although the evidence suffices (L5).
// Unlike L1, this also holds while other faults last, and before the simulated operator helps.
#pragma once

#include <map>
#include <optional>
#include <utility>

#include "tests/sim/checkers.h"

namespace clusterd::sim {

class SimCluster;
class SimNode;

class WaitChecker {
 public:
  explicit WaitChecker(SimCluster& cluster) : cluster_(cluster) {}

  // Examines the cluster from now on at short intervals, and reports to its checkers.
  void start();

  // Returns a violation if a VM is down and still backs off from a node whose checks had failed in
  // an earlier call and pass now. `state` is a replica, and `now` is its cluster time.
  [[nodiscard]] std::optional<Violation> check_retries(const ClusterState& state, ClusterTime now);

 private:
  // Returns a violation if the cluster has been idle for too long about a host whose VMs wait,
  // although its fence device works, is trusted and reports "off".
  [[nodiscard]] std::optional<Violation> check_hosts(const SimNode& authority);
  [[nodiscard]] bool is_undisturbed(const SimNode& authority) const;
  [[nodiscard]] bool is_evidently_off(const ClusterState& state, NodeId id) const;

  SimCluster& cluster_;
  Epoch epoch_;  // of the observations below
  std::map<NodeId, SimTime> idle_;
  // The time of a failed start that coincided with a failed check, and VmReadiness::version.
  std::map<std::pair<VmId, NodeId>, std::pair<ClusterTime, std::uint32_t>> explained_;
};

}  // namespace clusterd::sim
