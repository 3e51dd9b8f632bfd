// The display name of a node.
#pragma once

#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the name from Corosync's nodelist, or "node 7" if node 7 has none.
[[nodiscard]] inline std::string node_name(const ClusterState& state, NodeId node) {
  const auto found = state.nodes.find(node);
  if (found != state.nodes.end() && !found->second.name.empty()) return found->second.name;
  return "node " + std::to_string(node.value);
}

}  // namespace clusterd
