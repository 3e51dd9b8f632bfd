#include "clusterd/engine/vm/readiness/uplinks.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

std::optional<IsolatedBridge> isolated_bridge(const ClusterState& state, const VmState& vm,
                                              NodeId node) {
  for (const auto& [need, bridge] : vm.readiness.uplinks) {
    if (!bridge.isolated.contains(node)) continue;
    for (const NodeId other : bridge.connected) {
      if (node_declaration(state, other) != nullptr) return IsolatedBridge{need, other};
    }
  }
  return std::nullopt;
}

bool has_uneven_uplinks(const VmState& vm) {
  return std::ranges::any_of(vm.readiness.uplinks, [](const auto& bridge) {
    return !bridge.second.connected.empty() && !bridge.second.isolated.empty();
  });
}

NeedProblem problem_of(const ClusterState& state, const IsolatedBridge& bridge) {
  return {bridge.need, CheckCause::no_uplink,
          "it has one on " + node_name(state, bridge.connected)};
}

FlatMap<Digest, bool> reported_uplinks(const VmReadiness& known, NodeId node) {
  FlatMap<Digest, bool> uplinks;
  for (const auto& [need, bridge] : known.uplinks) {
    const bool is_connected = bridge.connected.contains(node);
    if (is_connected || bridge.isolated.contains(node)) uplinks[need] = is_connected;
  }
  return uplinks;
}

void record_uplinks(VmReadiness& known, NodeId node, const FlatMap<Digest, bool>& uplinks) {
  for (auto& [need, bridge] : known.uplinks) {
    bridge.connected.erase(node);
    bridge.isolated.erase(node);
  }
  erase_if(known.uplinks, [](const auto& bridge) { return bridge.second == BridgeUplinks{}; });
  for (const auto& [need, is_connected] : uplinks) {
    if (known.uplinks.size() == kMaxUplinks && !known.uplinks.contains(need)) continue;
    BridgeUplinks& bridge = known.uplinks[need];
    (is_connected ? bridge.connected : bridge.isolated).insert(node);
  }
}

}  // namespace clusterd
