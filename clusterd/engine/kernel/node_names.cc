#include "clusterd/engine/kernel/node_names.h"

#include <algorithm>
#include <set>
#include <utility>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {
namespace {

void set_names(NodeState& node, std::string name, std::string listed) {
  node.listed_name = listed == name ? "" : std::move(listed);
  node.name = std::move(name);
}

void rename_in(VmPolicy& policy, const std::string& from, const std::string& to) {
  if (!policy.placement) return;
  PlacementRules& rules = *policy.placement;
  for (auto* names : {&rules.allow, &rules.avoid}) {
    if (names->erase(from) != 0) names->insert(to);
  }
  for (auto& tier : rules.prefer.nodes) std::replace(tier.begin(), tier.end(), from, to);
}

}  // namespace

const std::string& listed_name(const NodeState& node) {
  return node.listed_name.empty() ? node.name : node.listed_name;
}

bool has_new_names(const ClusterState& state, const FlatMap<NodeId, std::string>& nodelist) {
  return std::any_of(nodelist.begin(), nodelist.end(), [&](const auto& listed) {
    const auto known = state.nodes.find(listed.first);
    return known != state.nodes.end() && !listed.second.empty() &&
           listed_name(known->second) != listed.second;
  });
}

void record_names(ClusterState& state, const FlatMap<NodeId, std::string>& nodelist) {
  for (const auto& [id, name] : nodelist) {
    const bool is_new = !state.nodes.contains(id);
    NodeState& node = state.nodes[id];
    if (is_new) node.expected_until = state.time + kNewNodeGrace;
    set_names(node, node.name, name);
  }
  assign_names(state);
}

void assign_names(ClusterState& state) {
  std::set<std::string> kept;
  for (const auto& [id, node] : state.nodes) {
    const bool keeps = !node.listed_name.empty() && state.config.nodes.contains(node.name);
    const bool is_reserved = is_satellite(state, id) || state.satellites.removed.contains(id);
    if ((keeps && state.view.votes.contains(id)) || is_reserved) kept.insert(node.name);
  }
  for (auto& [id, node] : state.nodes) {
    if (node.listed_name.empty() || state.config.nodes.contains(node.name)) continue;
    const std::string suffix = "#" + std::to_string(id.value);
    const std::string& wanted = node.listed_name;
    const bool is_taken = kept.contains(wanted);
    set_names(node, is_taken ? wanted.substr(0, limits::kName - suffix.size()) + suffix : wanted,
              wanted);
  }
}

void release_name(ClusterState& state, NodeId id) {
  NodeState& node = state.nodes.at(id);
  if (node.listed_name.empty()) return;
  node.name.clear();
  node.device_status.clear();
  assign_names(state);
}

std::map<std::string, std::string> renamed_nodes(
    const ClusterState& state, const std::map<std::string, NodeDeclaration>& nodes) {
  std::map<std::string, std::string> renamed;
  std::set<std::string> taken;
  for (const auto& [id, node] : state.nodes) {
    const std::string& wanted = node.listed_name;
    if (!nodes.contains(wanted) || !state.config.nodes.contains(node.name)) continue;
    if (state.config.nodes.contains(wanted) || node_by_name(state, wanted)) continue;
    if (taken.insert(wanted).second) renamed.emplace(node.name, wanted);
  }
  return renamed;
}

Configuration with_new_names(Configuration config,
                             const std::map<std::string, std::string>& renamed) {
  for (const auto& [from, to] : renamed) {
    config.nodes[to] = config.nodes.extract(from).mapped();
    for (auto& [name, profile] : config.profiles) rename_in(profile, from, to);
    for (auto& [name, vm] : config.vms.edit_all()) rename_in(vm.policy, from, to);
    for (auto& [name, mirror] : config.mirrors) {
      std::ranges::replace(mirror.nodes, from, to);
      if (auto copy = mirror.existing.extract(from)) mirror.existing[to] = copy.mapped();
    }
  }
  config.vms = VmDeclarations(config.vms);  // a copy can share its elements again
  return config;
}

}  // namespace clusterd
