#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/engine/vm/constraints/node_checks.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/repair.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

// The kinds that check_declarations() returns have the same order as the first hard rules.
constexpr HardRule rule_of(ExclusionKind kind) {
  return static_cast<HardRule>(static_cast<int>(kind) - static_cast<int>(ExclusionKind::requires_));
}
static_assert(rule_of(ExclusionKind::node_selector) == HardRule::node_selector);

std::optional<Violation> declared_violation(const ClusterState& state, const VmDeclaration& vm,
                                            NodeId node) {
  static const std::set<std::string> no_needs;
  static const PlacementRules no_rules;
  const auto* needs = effective_value(state.config, vm, &VmPolicy::requires_);
  const auto* rules = effective_value(state.config, vm, &VmPolicy::placement);
  const auto excluded = node_checks::check_declarations(
      needs != nullptr ? *needs : no_needs, rules != nullptr ? *rules : no_rules, node,
      state.nodes.at(node).name, node_declaration(state, node), Detail::full);
  if (!excluded) return std::nullopt;
  return Violation{vm.domain.uuid, node, rule_of(excluded->kind), describe(*excluded)};
}

std::set<std::string> provided_everywhere(const ClusterState& state) {
  std::optional<std::set<std::string>> common;
  for (const auto& [id, node] : state.nodes) {
    const NodeDeclaration* declaration = node_declaration(state, id);
    if (declaration == nullptr) return {};
    if (!common) common = declaration->provides;
    std::erase_if(*common, [&](const auto& one) { return !declaration->provides.contains(one); });
  }
  return common.value_or(std::set<std::string>());
}

// Most VMs may run on every node. They are skipped without the slower lookup of their state.
void add_node_violations(const ClusterState& state, std::vector<Violation>& found) {
  const bool exclusive = std::ranges::any_of(state.config.nodes, [](const auto& node) {
    return node.second.exclusive || node.second.role == NodeRole::quorum;
  });
  const std::set<std::string> provided = provided_everywhere(state);
  for (const auto& [name, vm] : state.config.vms) {
    const VmPolicy* profile = profile_of(state.config, vm);
    const auto* needs = effective_value(vm.policy, profile, &VmPolicy::requires_);
    const auto* rules = effective_value(vm.policy, profile, &VmPolicy::placement);
    const bool has_rules = rules != nullptr && !(rules->allow.empty() && rules->avoid.empty() &&
                                                 rules->node_selector.empty());
    const bool has_needs = needs != nullptr && !std::ranges::includes(provided, *needs);
    if (!exclusive && !has_rules && !has_needs) continue;
    const auto node = running_node(state, vm.domain.uuid);
    if (!node) continue;
    if (auto one = declared_violation(state, vm, *node)) found.push_back(std::move(*one));
  }
}

void add_affinity_violations(const ClusterState& state, const std::vector<VmId>& group,
                             std::vector<Violation>& found) {
  using Place = std::pair<VmId, NodeId>;
  std::optional<Place> first;
  std::optional<Place> elsewhere;
  for (const VmId& vm : group) {
    const auto node = running_node(state, vm);
    if (node && !first) first = Place{vm, *node};
    if (node && *node != first->second) elsewhere = Place{vm, *node};
  }
  if (!elsewhere) return;
  for (const VmId& vm : group) {
    const auto node = running_node(state, vm);
    if (!node) continue;
    const Place& other = *node == first->second ? *elsewhere : *first;
    found.push_back({vm, *node, HardRule::affinity,
                     notice::excluded_affinity(state.vms.at(other.first).name,
                                               node_name(state, other.second))});
  }
}

}  // namespace

std::optional<NodeId> running_node(const ClusterState& state, const VmId& id) {
  const auto known = state.vms.find(id);
  if (known == state.vms.end()) return std::nullopt;
  const VmState& vm = known->second;
  if (vm.tombstone || !(should_run(vm) || desired(vm) == DesiredState::unmanaged)) {
    return std::nullopt;
  }
  const bool migrates = vm.operation && is_migration(vm.operation->kind) &&
                        vm.operation->kind != VmOpKind::migrate_cleanup;
  if (!migrates && (vm.holders.size() != 1 || !is_active(vm.holders.begin()->second.state))) {
    return std::nullopt;
  }
  const NodeBoot& host = migrates ? vm.operation->executor : vm.holders.begin()->first;
  if (is_lost(state, host) || is_dead(state, host)) return std::nullopt;
  return host.node;
}

std::optional<Violation> node_violation(const ClusterState& state, const VmId& vm, NodeId node) {
  const VmDeclaration* declaration = vm_declaration(state, state.vms.at(vm));
  return declaration == nullptr ? std::nullopt : declared_violation(state, *declaration, node);
}

std::vector<VmId> conflicts_on(const ClusterState& state, const VmRelations& relations, NodeId node,
                               const NodeOf& node_of) {
  std::vector<VmId> conflicts;
  for (const VmId& other : relations.apart) {
    if (node_of(other) == node) conflicts.push_back(other);
  }
  for (const auto& [other, label] : relations.apart_by) {
    const auto there = node_of(other);
    if (!there || *there == node || !in_same_domain(state, label, node, *there)) continue;
    if (conflicts.empty() || conflicts.back() != other) conflicts.push_back(other);
  }
  return conflicts;
}

std::vector<Violation> find_violations(const ClusterState& state) {
  std::vector<Violation> found;
  add_node_violations(state, found);
  const Relations relations = relations_of(state);
  const NodeOf node_of = [&](const VmId& vm) { return running_node(state, vm); };
  for (const auto& [vm, related] : relations.all()) {
    if (!related.group.empty() && related.group.front() == vm) {
      add_affinity_violations(state, related.group, found);
    }
    const auto node = related.apart.empty() ? std::nullopt : node_of(vm);
    if (!node) continue;
    std::vector<VmId> conflicts = conflicts_on(state, related, *node, node_of);
    if (conflicts.empty()) continue;
    Notice detail = notice::violated_anti_affinity(state.vms.at(conflicts.front()).name,
                                                   node_name(state, *node_of(conflicts.front())));
    found.push_back({vm, *node, HardRule::anti_affinity, std::move(detail), std::move(conflicts)});
  }
  std::sort(found.begin(), found.end(), [](const Violation& a, const Violation& b) {
    return std::tie(a.vm, a.rule) < std::tie(b.vm, b.rule);
  });
  return found;
}

std::optional<MigrationBlocker> live_migration_blocker(const ClusterState& state, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  const auto rules = resolved(state, vm);
  if (!rules || !should_run(vm)) return MigrationBlocker{notice::migration_vm_unmanaged(), true};
  if (rules->migration != MigrationPolicy::live) {
    return MigrationBlocker{notice::migration_not_live(yaml_value(rules->migration)), true};
  }
  if (vm.operation || vm.stale_target || vm.restart_requested || is_migrating_out(vm)) {
    return MigrationBlocker{notice::migration_vm_busy()};
  }
  if (vm.migration.abandoned) {
    return MigrationBlocker{notice::migration_abandoned(vm.migration.problem), true};
  }
  if (auto pinned = overlay_blocker(state, id)) return MigrationBlocker{std::move(*pinned)};
  const auto& [host, observed] = *vm.holders.begin();
  const Member* member = synced_member(state, host.node);
  if (member == nullptr || member->boot != host.boot || !member->inventory_done) {
    return MigrationBlocker{notice::migration_source_unavailable(node_name(state, host.node))};
  }
  if (observed.state == DomainState::running) return std::nullopt;
  return MigrationBlocker{
      pause_reason(vm, observed.state).value_or(notice::relocation_guest_shutting_down())};
}

}  // namespace clusterd
