#include "clusterd/engine/vm/resources/holders.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/resources.h"

namespace clusterd {
namespace {

// A resource stays active for this long after a crash of its VM, for the restart in place.
constexpr Duration kRestartGrace{2000};

// The VMs that list one resource.
struct ResourceUsers {
  bool managed = false;
  bool unmanaged = false;
  bool unreported = false;  // one may run on the node, which has not reported on it yet
  ClusterTime keep_until;
};

bool is_exclusive(const ClusterState& state, const std::string& name) {
  const auto found = state.config.resources.find(name);
  return found != state.config.resources.end() && found->second.exclusive;
}

// Returns whether `first` requires `other`, directly or through further resources.
bool requires_resource(const NodeState& node, const std::string& first, const std::string& other) {
  std::set<std::string> seen{first};
  for (std::vector<std::string> open{first}; !open.empty();) {
    const auto held = node.resources.find(open.back());
    open.pop_back();
    if (held == node.resources.end()) continue;
    for (const std::string& next : held->second.requires_) {
      if (seen.insert(next).second) open.push_back(next);
    }
  }
  return seen.contains(other);
}

}  // namespace

const HeldResource* held_resource(const ClusterState& state, NodeId node, const std::string& name) {
  const auto known = state.nodes.find(node);
  if (known == state.nodes.end()) return nullptr;
  const auto held = known->second.resources.find(name);
  return held == known->second.resources.end() ? nullptr : &held->second;
}

std::optional<Notice> resource_blocker(const ClusterState& state,
                                       const std::vector<std::string>& names, NodeId node) {
  for (const std::string& name : names) {
    if (!is_exclusive(state, name)) continue;
    const HeldResource* own = held_resource(state, node, name);
    for (const auto& [id, other] : state.nodes) {
      const HeldResource* held = id == node ? nullptr : held_resource(state, id, name);
      if (held == nullptr) continue;
      if (held->state != ResourceState::probing) {
        return notice::resource_held_elsewhere(name, node_name(state, id));
      }
      // A node that has just booted does not delay a start where the resource is already active.
      if (own == nullptr || !own->used)
        return notice::resource_not_probed(name, node_name(state, id));
    }
  }
  return std::nullopt;
}

Activation activation_of(const ClusterState& state, const VmState& vm, NodeId node) {
  using enum Activation::Phase;
  for (const std::string& name : vm.definition.resources) {
    const HeldResource* held = held_resource(state, node, name);
    if (held == nullptr) return {failed, name, "it was added to the VM during this operation"};
    switch (held->state) {
      case ResourceState::active:
        break;
      case ResourceState::probing:
      case ResourceState::starting:
        return {pending, name};
      case ResourceState::inactive:
      case ResourceState::failed:
      case ResourceState::stop_failed:
        return {failed, name, held->problem};
    }
  }
  return {};
}

ResourceDemand resource_demand(const ClusterState& state, NodeId id) {
  ResourceDemand demand;
  const NodeState& node = state.nodes.at(id);
  if (node.resources.empty()) return demand;
  const NodeBoot host{id, node.boot};
  std::map<std::string, ResourceUsers> all_users;
  for (const auto& [vm_id, vm] : state.vms.in(VmSet::activating)) {
    for (const std::string& name : vm.definition.resources) {
      if (!node.resources.contains(name)) continue;
      const bool has_copy = vm.stale_target && vm.stale_target->executor == host;
      if (vm.holders.contains(host) || has_copy) demand.needed.insert(name);
      ResourceUsers& users = all_users[name];
      (desired(vm) == DesiredState::unmanaged ? users.unmanaged : users.managed) = true;
      users.unreported = users.unreported || vm.awaiting.contains(id);
      if (should_run(vm) && vm.next_cause == Cause::restart_in_place && vm.last_host == host) {
        users.keep_until = std::max(users.keep_until, vm.eligible_since + kRestartGrace);
      }
    }
  }
  for (const auto& [name, held] : node.resources) {
    const ResourceUsers& users = all_users[name];
    if (demand.needed.contains(name) || users.unreported) continue;
    // An agent may kill the processes that use its resource, such as an undeclared guest.
    const bool stops = held.used ? users.managed || !users.unmanaged
                                 : users.managed && node.facts.undeclared.empty();
    if (stops) demand.unused.emplace(name, users.keep_until);
  }
  return demand;
}

// VMs may list resources in contradictory orders. Resources that require each other stop together.
bool has_dependents(const NodeState& node, const std::string& name) {
  return std::ranges::any_of(node.resources, [&](const auto& other) {
    return other.second.requires_.contains(name) && !requires_resource(node, name, other.first);
  });
}

std::optional<NodeId> node_keeping_resources(const ClusterState& state, const VmState& vm) {
  for (const std::string& name : vm.definition.resources) {
    if (!is_exclusive(state, name)) continue;
    for (const auto& [id, node] : state.nodes) {
      const HeldResource* held = held_resource(state, id, name);
      if (held == nullptr || held->state == ResourceState::probing) continue;
      if (held->state == ResourceState::stop_failed || !held->used) return id;
    }
  }
  return std::nullopt;
}

}  // namespace clusterd
