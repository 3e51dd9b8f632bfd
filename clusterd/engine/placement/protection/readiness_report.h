// Summarizes for reports whether other nodes have the resources of a VM (R33).
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Considers the nodes that accept VMs and that the VM's placement rules allow, so that a node on
// which the VM is not meant to run raises no alarm. The state must outlive the object.
class ReadyNodes {
 public:
  ReadyNodes(const ClusterState& state, ClusterTime now);

  // Returns the best readiness among the nodes on which the VM is not active; `failed` if there is
  // no such node or if its disks block its next start (R31). A VM without needs is `ready` on
  // every node that is fit for NodePurpose::standby.
  [[nodiscard]] Readiness best(const VmState& vm) const;
  // Lists every node. Returns nullopt for a VM without needs.
  [[nodiscard]] std::optional<ReadinessReport> report(const VmState& vm) const;
  // Like report(), but its size does not grow beyond kMaxListedNodes: in a larger cluster, nodes
  // with the same conclusion share their entries.
  [[nodiscard]] std::optional<ReadinessReport> summary(const VmState& vm) const;
  // Returns one alarm for each bridge, network or interface without a working uplink, on each
  // member that runs a VM that uses it or could receive such a VM.
  [[nodiscard]] std::vector<Notice> uplink_alarms() const;

 private:
  [[nodiscard]] std::vector<NodeId> candidates(const VmState& vm) const;
  // Returns a condition because of which the VM would be unreachable on the node, or null.
  [[nodiscard]] const NodeConditions::value_type* network_fault(const VmState& vm,
                                                                NodeId node) const;
  [[nodiscard]] Readiness best_of(const VmState& vm, const std::vector<NodeId>& nodes) const;
  [[nodiscard]] std::optional<ReadinessReport> report(const VmState& vm, bool is_summary) const;

  const ClusterState& state_;
  std::vector<PlacementNode> accepting_;
  CheckSet possible_ = 0;  // the checks that can fail on one of `accepting_`
  std::multimap<NodeId, const NodeConditions::value_type*> network_faults_;
};

// Returns an alarm if the VM should run and the checks of all other nodes have failed.
[[nodiscard]] std::optional<Notice> readiness_alarm(const VmReport& vm);

}  // namespace clusterd
