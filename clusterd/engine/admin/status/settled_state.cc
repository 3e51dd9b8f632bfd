#include "clusterd/engine/admin/status/settled_state.h"

#include <set>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/assumed_mirrors.h"
#include "clusterd/engine/vm/mirrors/mirror_status.h"

namespace clusterd {
namespace {

void assume_online(ClusterState& copy, NodeId id) {
  NodeState& node = copy.nodes.at(id);
  node.clean_shutdown.reset();
  node.daemon_down_since.reset();
  copy.view.daemon_down.erase(id);
  Member& member = (is_satellite(copy, id) ? copy.view.satellites : copy.view.voters)[id];
  member.boot = node.boot;
  member.phase = MemberPhase::synced;
  member.inventory_done = true;
}

}  // namespace

std::optional<ClusterState> settled_state(const ClusterState& state, const StatusReport& report) {
  std::vector<NodeId> nodes;
  for (const NodeReport& node : report.nodes) {
    const bool is_coming = node.state == NodeStatus::joining || node.state == NodeStatus::offline;
    if (is_coming && is_expected(state.nodes.at(node.id), report.time)) nodes.push_back(node.id);
  }
  std::set<std::string> mirrors;
  for (const MirrorReport& mirror : report.mirrors) {
    if (is_mirror_settling(state, mirror, report.time)) mirrors.insert(mirror.name);
  }
  const bool is_pending = state.view.authority == Authority::pending;
  if (nodes.empty() && mirrors.empty() && !is_pending) return std::nullopt;
  std::optional<ClusterState> copy = state;
  for (const NodeId id : nodes) assume_online(*copy, id);
  if (!nodes.empty()) update_authority(*copy);
  // A view is pending only until its members have written it to their disks.
  if (copy->view.authority == Authority::pending) copy->view.authority = Authority::committed;
  assume_healthy_mirrors(*copy);
  for (const auto& [name, mirror] : state.mirrors) {
    if (!mirrors.contains(name)) copy->mirrors[name] = mirror;
  }
  return copy;
}

}  // namespace clusterd
