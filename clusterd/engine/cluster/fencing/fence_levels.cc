#include "clusterd/engine/cluster/fencing/fence_levels.h"

#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/fence_target.h"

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

FenceLevels usable_fence_levels(const ClusterState& state, NodeId node) {
  const auto& statuses = state.nodes.at(node).device_status;
  FenceLevels usable;
  for (std::vector<NamedDevice>& level : fence_levels(state, node)) {
    bool is_safe = true;
    for (NamedDevice& named : level) {
      const auto known = statuses.find(named.name);
      if (known == statuses.end()) continue;
      is_safe = is_safe && !is_misdirected(known->second.identity);
      named.device = with_system(std::move(named.device), known->second.identity.system);
    }
    if (is_safe) usable.push_back(std::move(level));
  }
  return usable;
}

}  // namespace clusterd
