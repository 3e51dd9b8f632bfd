#include "clusterd/engine/vm/constraints/eligible_nodes.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/constraints/node_checks.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/mirror_config.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

struct AffinityMember {
  std::string name;
  ResolvedVm rules;
  std::optional<std::set<std::string>> with_copies;  // see nodes_with_copies()

  [[nodiscard]] std::optional<Exclusion> exclusion(const ClusterState& state, NodeId id,
                                                   const NodeState& node,
                                                   const NodeDeclaration* declaration,
                                                   Detail detail) const {
    if (with_copies && !with_copies->contains(node.name)) {
      return Exclusion{id, ExclusionKind::not_ready, notice::excluded_no_mirror_copy()};
    }
    auto excluded = node_checks::check_declarations(rules.requires_, rules.placement, id, node.name,
                                                    declaration, detail);
    if (excluded) return excluded;
    return node_checks::check_hardware(state, rules, id, node, detail);
  }
};

// Returns the VM itself, followed by the rest of its affinity group.
std::vector<AffinityMember> group_members(const ClusterState& state, const Relations& relations,
                                          const VmId& vm) {
  std::vector<AffinityMember> members;
  const auto add = [&](const VmId& id) {
    const auto known = state.vms.find(id);
    if (known == state.vms.end()) return;
    if (auto rules = resolved(state, known->second)) {
      const Devices& devices = effective_domain(state, known->second)->devices;
      members.push_back(
          {known->second.name, std::move(*rules), nodes_with_copies(state.config, devices)});
    }
  };
  add(vm);
  if (members.empty()) return members;
  for (const VmId& other : relations.of(vm).group) {
    if (other != vm) add(other);
  }
  return members;
}

std::optional<Notice> why_ineligible(const ClusterState& state,
                                     const std::vector<AffinityMember>& members, NodeId id,
                                     const NodeState& node, const NodeDeclaration& declaration) {
  for (const AffinityMember& member : members) {
    const auto excluded = member.exclusion(state, id, node, &declaration, Detail::full);
    if (!excluded) continue;
    if (&member == &members.front()) return describe(*excluded);
    return notice::excluded_group_member(member.name, describe(*excluded));
  }
  return std::nullopt;
}

// The fast path for nearly all VMs, which creates no notices.
bool has_two_eligible_nodes(const ClusterState& state, const std::vector<AffinityMember>& members) {
  std::size_t found = 0;
  for (const auto& [id, node] : state.nodes) {
    const NodeDeclaration* declaration = node_declaration(state, id);
    if (declaration == nullptr) continue;
    const bool eligible =
        std::ranges::none_of(members, [&, &key = id, &value = node](auto& member) {
          return member.exclusion(state, key, value, declaration, Detail::omit).has_value();
        });
    if (eligible && ++found == 2) return true;
  }
  return false;
}

EligibleNodes classify_nodes(const ClusterState& state,
                             const std::vector<AffinityMember>& members) {
  EligibleNodes nodes;
  if (members.empty()) return nodes;
  for (const auto& [name, declaration] : state.config.nodes) {
    const auto id = node_by_name(state, name);
    NodeState never_seen;
    never_seen.name = name;
    const NodeState& node = id ? state.nodes.at(*id) : never_seen;
    if (auto reason = why_ineligible(state, members, id.value_or(NodeId()), node, declaration)) {
      nodes.excluded.push_back({name, std::move(*reason)});
    } else {
      nodes.eligible.push_back(name);
    }
  }
  return nodes;
}

}  // namespace

std::vector<Notice> merge_reasons(const std::vector<EligibleNodes::Excluded>& excluded) {
  std::vector<std::pair<Notice, std::vector<std::string>>> by_reason;
  for (const auto& one : excluded) {
    auto same = std::find_if(by_reason.begin(), by_reason.end(),
                             [&](const auto& entry) { return entry.first == one.reason; });
    if (same == by_reason.end()) same = by_reason.insert(same, {one.reason, {}});
    same->second.push_back(one.node);
  }
  std::vector<Notice> reasons;
  for (const auto& [reason, nodes] : by_reason) {
    reasons.push_back(notice::node_exclusion_reason(nodes, reason));
  }
  return reasons;
}

EligibleNodes eligible_nodes(const ClusterState& state, const Relations& relations,
                             const VmId& vm) {
  return classify_nodes(state, group_members(state, relations, vm));
}

std::optional<Notice> too_few_nodes(const ClusterState& state, const Relations& relations,
                                    const VmId& vm) {
  if (state.config.nodes.size() < 2) return std::nullopt;
  const std::vector<AffinityMember> members = group_members(state, relations, vm);
  if (members.empty() || desired(state.vms.at(vm)) == DesiredState::unmanaged) return std::nullopt;
  if (has_two_eligible_nodes(state, members)) return std::nullopt;
  const EligibleNodes nodes = classify_nodes(state, members);
  if (nodes.eligible.size() >= 2) return std::nullopt;  // including nodes that have never joined
  const std::vector<Notice> reasons = merge_reasons(nodes.excluded);
  if (nodes.eligible.empty()) return notice::no_eligible_node(reasons);
  return notice::single_eligible_node(nodes.eligible.front(), reasons);
}

std::vector<Finding> too_few_nodes_findings(const ClusterState& state) {
  const Relations relations = relations_of(state);
  std::vector<Finding> findings;
  // Without an affinity group or a mirror, VMs with equal keys have the same eligible nodes.
  std::set<RuleKey> sufficient;
  for (const auto& [name, declaration] : state.config.vms) {
    const VmId& id = declaration.domain.uuid;
    if (relations.of(id).group.empty() &&
        mirrors_of(state.config, declaration.domain.devices).empty()) {
      const RuleKey key(state.config, declaration);
      if (sufficient.contains(key)) continue;
      const auto members = group_members(state, relations, id);
      if (!members.empty() && has_two_eligible_nodes(state, members)) sufficient.insert(key);
    }
    if (auto warning = too_few_nodes(state, relations, id)) {
      findings.push_back({"vms." + name, std::move(*warning), Severity::warning});
    }
  }
  return findings;
}

}  // namespace clusterd
