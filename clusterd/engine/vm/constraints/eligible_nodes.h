// A node is eligible for a VM if the VM's placement rules and domain allow it, regardless of free
// capacity and of the node's current state. A VM with fewer than two eligible nodes cannot fail
// over, so `clusterctl apply` and `clusterctl explain` warn about it.
#pragma once

#include <string>
#include <vector>

#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/model/config/check.h"

namespace clusterd {

// Each declared node is in exactly one of the lists. Both are sorted by name.
struct EligibleNodes {
  struct Excluded {
    std::string node;
    Notice reason;
  };
  std::vector<std::string> eligible;
  std::vector<Excluded> excluded;
};

// Returns the nodes that are eligible for the VM and for its whole affinity group. Both lists are
// empty if the VM is not declared. Takes O(nodes * size of the group).
[[nodiscard]] EligibleNodes eligible_nodes(const ClusterState& state, const Relations& relations,
                                           const VmId& vm);

// Returns one node_exclusion_reason for each distinct reason, which keeps a message short in a
// large cluster.
[[nodiscard]] std::vector<Notice> merge_reasons(
    const std::vector<EligibleNodes::Excluded>& excluded);

// Returns a warning if the VM has fewer than two eligible nodes. Unmanaged VMs and single-node
// clusters get none.
[[nodiscard]] std::optional<Notice> too_few_nodes(const ClusterState& state,
                                                  const Relations& relations, const VmId& vm);

// Returns the warnings of too_few_nodes for all declared VMs, sorted by name.
[[nodiscard]] std::vector<Finding> too_few_nodes_findings(const ClusterState& state);

}  // namespace clusterd
