// Finds the running VMs that violate a hard placement rule. This happens if a rule, a label or a
// node's declaration changes, or if a VM is adopted or was started outside the cluster.
//
// The machine type and the CPU are not rules in this sense, because a guest keeps both until its
// next start. Nor are the conditions of a node, such as a lost storage or a lack of memory.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/model/api/migration_report.h"

namespace clusterd {

struct Violation {
  VmId vm;
  NodeId node;
  HardRule rule = HardRule::allow;
  Notice detail;
  std::vector<VmId> conflicts = {};  // for anti-affinity: the VMs that are too close
};

// Returns the node on which the VM is active, which is the source during a migration. Returns
// nullopt if the VM is to be stopped, or if its node is lost or uncertain.
[[nodiscard]] std::optional<NodeId> running_node(const ClusterState& state, const VmId& vm);

// Returns the node at which a VM counts, or nullopt if it counts nowhere.
using NodeOf = std::function<std::optional<NodeId>(const VmId&)>;

// Returns the first rule between the VM and the node that forbids it to run there, or nullopt.
[[nodiscard]] std::optional<Violation> node_violation(const ClusterState& state, const VmId& vm,
                                                      NodeId node);

// Returns the VMs whose anti-affinity with a VM that has `relations` forbids it to run on `node`.
[[nodiscard]] std::vector<VmId> conflicts_on(const ClusterState& state,
                                             const VmRelations& relations, NodeId node,
                                             const NodeOf& node_of);

// Returns all violations, sorted by VM and rule. Takes one walk over the declarations, and
// allocates nothing for a VM that satisfies its rules.
[[nodiscard]] std::vector<Violation> find_violations(const ClusterState& state);

struct MigrationBlocker {
  Notice reason;
  bool lasting = false;  // it follows from the VM's settings, and does not pass by itself
};

// Returns why the VM cannot migrate live now, regardless of the target, or nullopt if it can.
// Precondition: running_node() returns a node.
[[nodiscard]] std::optional<MigrationBlocker> live_migration_blocker(const ClusterState& state,
                                                                     const VmId& vm);

}  // namespace clusterd
