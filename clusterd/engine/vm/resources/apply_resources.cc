#include "clusterd/engine/vm/resources/apply_resources.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/resources/holders.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/resources.h"

namespace clusterd {
namespace {

OpId current_entry(const ClusterState& state) {
  return {state.position.epoch, state.position.index};
}

// Records that each held resource in the list requires those before it.
void record_order(NodeState& node, const std::vector<std::string>& names) {
  for (auto name = names.begin(); name != names.end(); ++name) {
    const auto held = node.resources.find(*name);
    if (held != node.resources.end()) held->second.requires_.insert(names.begin(), name);
  }
}

void request_probe(const ClusterState& state, NodeState& node, const std::string& name) {
  HeldResource& held = node.resources[name];
  if (held.state == ResourceState::probing) held.claim = current_entry(state);
}

void record_all_orders(const Configuration& config, NodeState& node) {
  for (const auto& [name, vm] : config.vms) record_order(node, resources_of(config, vm));
}

bool is_unchanged(const Configuration& other, const std::string& name,
                  const OcfResource& resource) {
  const auto found = other.resources.find(name);
  return found != other.resources.end() && is_same_resource(found->second, resource);
}

void record_change(ClusterState& state, NodeId id, const ReportResource& body) {
  const std::string node = node_name(state, id);
  const auto add = [&](EventKind kind, Notice what) {
    record(state, kind, id, std::nullopt, std::move(what));
  };
  if (body.state == ResourceState::active) {
    add(EventKind::storage, notice::resource_active(body.resource, node));
  } else if (body.state == ResourceState::failed) {
    add(EventKind::alarm, notice::resource_failed(body.resource, node, body.problem));
  } else if (body.state == ResourceState::stop_failed) {
    add(EventKind::alarm, notice::resource_stop_failed(body.resource, node, body.problem));
  } else {
    add(EventKind::storage, notice::resource_released(body.resource, node));
  }
}

// The target of a migration starts only the resources that the VM had when the migration began.
std::vector<Finding> check_added_resources(const ClusterState& state, const Configuration& next) {
  std::vector<Finding> findings;
  if (next.resources.empty() || state.vms.in(VmSet::busy).empty()) return findings;
  for (const auto& [name, declaration] : next.vms) {
    const auto known = state.vms.find(declaration.domain.uuid);
    if (known == state.vms.end()) continue;
    const VmState& vm = known->second;
    if (!vm.operation || !is_migration(vm.operation->kind)) continue;
    const auto is_added = [&](const std::string& resource) {
      return std::ranges::count(vm.definition.resources, resource) == 0;
    };
    if (std::ranges::any_of(resources_of(next, declaration), is_added)) {
      findings.push_back({"vms." + name + ".resources", notice::operation_in_progress(vm.name)});
    }
  }
  return findings;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportResource& body) {
  ClusterState& state = entry.state;
  if (!sending_member(entry)) return notice::sender_not_member();
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (!state.config.resources.contains(body.resource))
    return notice::resource_unknown(body.resource);
  NodeState& node = state.nodes.at(entry.sender);
  const HeldResource* before = held_resource(state, entry.sender, body.resource);
  // A delayed "inactive" must not release a resource whose start was requested in the meantime.
  const bool stale = body.claim != (before == nullptr ? OpId{} : before->claim);
  if (stale) return notice::resource_report_stale(body.resource);

  if (body.state == ResourceState::inactive) {
    if (before == nullptr) return std::nullopt;
    if (before->used && resource_demand(state, entry.sender).needed.contains(body.resource)) {
      return notice::resource_report_stale(body.resource);
    }
    if (before->state != ResourceState::probing) record_change(state, entry.sender, body);
    node.resources.erase(body.resource);
    return std::nullopt;
  }
  if (before == nullptr) {
    request_probe(state, node, body.resource);
    record_all_orders(state.config, node);
    demand_durable(state);
  }
  HeldResource& held = node.resources.at(body.resource);
  if (held.state != body.state) record_change(state, entry.sender, body);
  held.state = body.state;
  held.problem = body.problem;
  held.used = held.used || resource_demand(state, entry.sender).needed.contains(body.resource);
  return std::nullopt;
}

// Even an active resource is started again, which OCF defines as harmless. Its last monitor may be
// minutes old, and the node may already have begun to stop it.
void claim_resources(ClusterState& state, const VmState& vm, NodeId id) {
  NodeState& node = state.nodes.at(id);
  for (const std::string& name : vm.definition.resources) {
    HeldResource& held = node.resources[name];
    held.state = ResourceState::starting;
    held.claim = current_entry(state);
    held.used = true;
    held.problem.clear();
  }
  record_order(node, vm.definition.resources);
}

void probe_after_boot(ClusterState& state, NodeId id) {
  NodeState& node = state.nodes.at(id);
  for (const auto& [name, resource] : state.config.resources) request_probe(state, node, name);
  if (!node.resources.empty()) record_all_orders(state.config, node);
}

void probe_changed_resources(ClusterState& state, const Configuration& next) {
  if (state.config.resources.empty() && next.resources.empty()) return;
  std::set<std::string> changed;
  for (const auto& [name, resource] : next.resources) {
    if (!is_unchanged(state.config, name, resource)) changed.insert(name);
  }
  // An operator may have activated a resource by hand, for a VM that is now adopted.
  for (const auto& [name, vm] : next.vms) {
    const auto& names = resources_of(next, vm);
    if (names.empty()) continue;
    const auto known = state.vms.find(vm.domain.uuid);
    if (known == state.vms.end() || known->second.definition.resources != names) {
      changed.insert(names.begin(), names.end());
    }
  }
  for (auto& [id, node] : state.nodes) {
    std::erase_if(node.resources, [&](auto& held) { return !next.resources.contains(held.first); });
    const bool alive = node.boot != BootId{} && !node.dead.contains(node.boot);
    if (changed.empty() || !alive || !may_run_unreported_vms(state, id)) continue;
    for (const std::string& name : changed) request_probe(state, node, name);
    record_all_orders(next, node);
  }
}

void update_resource_list(const Configuration& config, const VmDeclaration& declaration,
                          VmState& vm) {
  if (vm.holders.empty() && !vm.stale_target) vm.definition.resources.clear();
  std::vector<std::string> names = resources_of(config, declaration);
  // The guest may still use a resource that its declaration no longer lists.
  std::erase_if(names, [&](const auto& name) {
    return std::ranges::count(vm.definition.resources, name) != 0;
  });
  vm.definition.resources.insert(vm.definition.resources.end(), names.begin(), names.end());
}

std::vector<Finding> check_resources_in_use(const ClusterState& state, const Configuration& next) {
  std::vector<Finding> findings = check_added_resources(state, next);
  if (state.config.resources == next.resources) return findings;
  std::map<std::string, NodeId> in_use;
  for (const auto& [id, node] : state.nodes) {
    for (const auto& [name, held] : node.resources) {
      if (held.state != ResourceState::probing) in_use.emplace(name, id);
    }
  }
  for (const auto& [id, vm] : state.vms.in(VmSet::activating)) {
    if (vm.holders.empty()) continue;
    for (const std::string& name : vm.definition.resources)
      in_use.emplace(name, vm.holders.begin()->first.node);
  }
  for (const auto& [name, resource] : state.config.resources) {
    const auto user = in_use.find(name);
    if (user == in_use.end() || is_unchanged(next, name, resource)) continue;
    findings.push_back(
        {"resources." + name, notice::resource_in_use(name, node_name(state, user->second))});
  }
  return findings;
}

}  // namespace clusterd
