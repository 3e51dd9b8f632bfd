#include "clusterd/engine/cluster/fencing/fence_levels.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/fence_timing.h"
#include "clusterd/model/config/fence_target.h"

namespace clusterd {

FenceLevels fence_levels(const ClusterState& state, NodeId node) {
  FenceLevels levels;
  const NodeDeclaration* declaration = node_declaration(state, node);
  if (declaration == nullptr) return levels;
  const NodeState& target = state.nodes.at(node);
  const std::uint32_t failures =
      std::max(target.loss ? target.loss->attempts : 0, target.power_on_attempts);
  for (const auto& names : declaration->fencing) {
    std::vector<NamedDevice>& level = levels.emplace_back();
    for (const std::string& name : names) {
      const auto device = state.config.fence_devices.find(name);
      if (device == state.config.fence_devices.end()) continue;
      const auto known = target.device_status.find(name);
      const DeviceStatus* status = known == target.device_status.end() ? nullptr : &known->second;
      level.push_back({name, device->second, planned_access(device->second, status, failures)});
    }
  }
  return levels;
}

FenceLevels fence_levels_to_check(const ClusterState& state, NodeId node) {
  FenceLevels levels = fence_levels(state, node);
  for (std::vector<NamedDevice>& level : levels) {
    // A check must not use what the log cannot pass on to a fence.
    for (NamedDevice& named : level) named.is_check = state.feature_level >= kDeviceAccessLevel;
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
