#include "clusterd/engine/cluster/fencing/fence_levels.h"

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

FenceLevels fence_levels(const ClusterState& state, NodeId node) {
  FenceLevels levels;
  const NodeDeclaration* declaration = node_declaration(state, node);
  if (declaration == nullptr) return levels;
  for (const auto& names : declaration->fencing) {
    std::vector<NamedDevice>& level = levels.emplace_back();
    for (const std::string& name : names) {
      const auto device = state.config.fence_devices.find(name);
      if (device != state.config.fence_devices.end()) level.push_back({name, device->second});
    }
  }
  return levels;
}

}  // namespace clusterd
