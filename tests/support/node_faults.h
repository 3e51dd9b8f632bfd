// Random node faults for the property tests of the scheduler and the reserve.
#pragma once

#include <string>

#include "clusterd/base/prng.h"
#include "tests/support/cluster_builder.h"

namespace clusterd::test {

// Puts the node `name`, which must be a member, into one random abnormal state, such as drained,
// lost or undeclared.
inline void inject_node_fault(Prng& prng, ClusterBuilder& cluster, const std::string& name) {
  NodeState& node = cluster.node_state(name);
  switch (prng.below(8)) {
    case 0:
      node.maintenance = true;
      break;
    case 1:
      node.settle_until = cluster.state().time + Duration(prng.between(0, 2));
      break;
    case 2:
      cluster.state().view.voters.at(cluster.node_id(name)).inventory_done = false;
      break;
    case 3:
      node.facts.problem = "down";
      break;
    case 4:
      cluster.lose(name);
      break;
    case 5:
      cluster.record_death(name);
      break;
    case 6:
      cluster.come_back(name);
      break;
    case 7:
      cluster.state().config.nodes.erase(name);
      break;
  }
}

}  // namespace clusterd::test
