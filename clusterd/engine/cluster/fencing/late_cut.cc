#include "clusterd/engine/cluster/fencing/late_cut.h"

#include <algorithm>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/state.h"

namespace clusterd {
namespace {

// Such a loss suggests that the devices control that node instead.
bool has_lost_other_node(const ClusterState& state, const PowerOperation& fence) {
  const auto is_recent = [&](const auto& death) { return death.second.at >= fence.since; };
  return std::ranges::any_of(state.nodes, [&](const auto& entry) {
    const NodeState& node = entry.second;
    return entry.first != fence.target.node && ((node.loss && node.loss->at > fence.id.index) ||
                                                std::ranges::any_of(node.dead, is_recent));
  });
}

}  // namespace

bool cuts_late(const NodeState& node, const std::vector<std::string>& level) {
  return std::ranges::any_of(level, [&](const std::string& device) {
    const auto known = node.device_status.find(device);
    return known != node.device_status.end() && known->second.cuts_late;
  });
}

Duration power_cut_wait(const ClusterState& state, NodeId id,
                        const std::vector<std::string>& level) {
  Duration wait{0};
  if (!cuts_late(state.nodes.at(id), level)) return wait;
  for (const std::string& name : level) {
    const auto device = state.config.fence_devices.find(name);
    if (device != state.config.fence_devices.end()) wait = std::max(wait, device->second.timeout);
  }
  return wait;
}

bool may_await_cut(const ClusterState& state, const PowerOperation& fence,
                   const std::vector<std::string>& level) {
  const NodeState& node = state.nodes.at(fence.target.node);
  const auto is_trusted = [&](const std::string& device) {
    return is_off_trusted(node, device, fence.target.boot);
  };
  return state.feature_level >= kDeviceAccessLevel && !fence.awaits_cut && !level.empty() &&
         !cuts_late(node, level) && std::ranges::all_of(level, is_trusted) &&
         may_be_in_ring(state, fence.target) && !has_lost_other_node(state, fence);
}

void await_cut(NodeState& node, const std::vector<std::string>& level) {
  if (!node.power || node.power->kind != PowerOpKind::fence) return;
  node.power->awaits_cut = true;
  for (const std::string& device : level) {
    if (!is_off_trusted(node, device, node.power->target.boot)) continue;
    DeviceStatus& known = node.device_status.at(device);
    known.cuts_late = true;
    known.power = Power::off;
    known.history = DeviceHistory::untrusted;
  }
}

void end_wait_for_cut(ClusterState& state, const PowerOperation& fence, ClusterTime off_at,
                      const std::vector<std::string>& level) {
  if (!fence.awaits_cut || may_be_in_ring(state, fence.target)) return;
  if (has_lost_other_node(state, fence)) return;
  if (sign_of_life(state, fence.target.node)) return;
  NodeState& node = state.nodes.at(fence.target.node);
  const Duration wait = power_cut_wait(state, fence.target.node, level);
  // A node that leaves only during the final barrier has outlived the devices' timeout.
  // Without a loss during this fence, the time at which it left is unknown.
  if (!node.loss || node.loss->at < fence.id.index || node.loss->since > off_at + wait) return;
  // The node may merely have been isolated in that time. If it has anything to lose, the devices
  // stay untrusted. They no longer count as controlling another host, so they may power it on.
  const bool is_proof_needed =
      holds_vms(state, fence.target) && drill_fence_of(state, node, fence.target.boot) == nullptr;
  for (auto& [device, known] : node.device_status) {
    if (!known.cuts_late || std::ranges::count(level, device) == 0) continue;
    known.power = is_proof_needed ? Power::unknown : Power::on;
    known.history = is_proof_needed ? DeviceHistory::untrusted : DeviceHistory::none;
  }
}

}  // namespace clusterd
