#include "clusterd/engine/vm/conditions/conditions.h"

#include <algorithm>

#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/conditions.h"

namespace clusterd {
namespace {

bool uses_network(const ClusterState& state, const VmState& vm, const std::string& name) {
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain == nullptr) return false;
  const auto is_that_network = [&](const Need& need) {
    return need.name == name && (need.kind == NeedKind::bridge || need.kind == NeedKind::network ||
                                 need.kind == NeedKind::host_interface);
  };
  return std::ranges::any_of(domain->needs, is_that_network) ||
         std::ranges::any_of(domain->devices, [&](const auto& device) {
           return std::ranges::any_of(device.second.needs, is_that_network);
         });
}

// Returns whether the cluster responds to the condition with at least `least`.
bool responds(const ClusterState& state, const ConditionKey& key, ConditionPolicy least) {
  if (key.kind == ConditionKind::storage || key.kind == ConditionKind::libvirt) return false;
  if (key.kind == ConditionKind::journal) return false;
  return policy_of(state.config.cluster.conditions, key) >= least && !is_widespread(state, key);
}

}  // namespace

ConditionPolicy policy_of(const ConditionSettings& settings, const ConditionKey& key) {
  const auto or_overridden = [&](ConditionPolicy policy) {
    const auto own = settings.subjects.find(key.subject);
    return own == settings.subjects.end() ? policy : own->second;
  };
  switch (key.kind) {
    case ConditionKind::guest_network:
      return or_overridden(settings.guest_network);
    case ConditionKind::cluster_link:
      return or_overridden(settings.cluster_link);
    case ConditionKind::sensor:
      return or_overridden(settings.sensor);
    case ConditionKind::external:
      return or_overridden(settings.external);
    case ConditionKind::disk_space:
      return or_overridden(settings.disk_space);
    case ConditionKind::journal:
      return ConditionPolicy::alert;
    case ConditionKind::storage:
    case ConditionKind::libvirt:
      break;
  }
  return ConditionPolicy::avoid;
}

bool is_widespread(const ClusterState& state, const ConditionKey& key) {
  std::size_t members = 0;
  std::size_t affected = 0;
  for (const auto& [id, node] : state.nodes) {
    // The restart of a daemon must not change the result.
    if (member_of(state, id) == nullptr && !state.view.daemon_down.contains(id)) continue;
    if (is_quorum_node(state, id)) continue;
    ++members;
    affected += node.conditions.count(key);
  }
  return affected >= 2 && 2 * affected > members;
}

bool affects(const ClusterState& state, const ConditionKey& key, const VmState& vm) {
  if (key.kind == ConditionKind::guest_network) return uses_network(state, vm, key.subject);
  if (key.kind == ConditionKind::journal) return false;
  if (key.kind != ConditionKind::storage) return true;
  return uses_storage(state, vm, key.subject);
}

std::optional<ConditionKey> network_condition(const ClusterState& state, const VmState& vm,
                                              NodeId node) {
  for (const auto& [key, condition] : state.nodes.at(node).conditions) {
    if (key.kind != ConditionKind::guest_network) continue;
    if (responds(state, key, ConditionPolicy::avoid) && affects(state, key, vm)) return key;
  }
  return std::nullopt;
}

std::optional<ConditionKey> host_condition(const ClusterState& state, NodeId node,
                                           ConditionPolicy least) {
  for (const auto& [key, condition] : state.nodes.at(node).conditions) {
    if (key.kind == ConditionKind::guest_network) continue;
    if (condition.phase == ConditionPhase::recovering && least > ConditionPolicy::avoid) continue;
    if (responds(state, key, least)) return key;
    const bool is_lost =
        key.kind == ConditionKind::storage && condition.phase != ConditionPhase::recovering;
    if (is_lost && least <= ConditionPolicy::avoid && storage_evacuation_time(state, node)) {
      return key;
    }
  }
  return std::nullopt;
}

std::optional<ConditionPolicy> evacuation_policy(const ClusterState& state, const VmState& vm,
                                                 NodeId node) {
  std::optional<ConditionPolicy> strongest;
  for (const auto& [key, condition] : state.nodes.at(node).conditions) {
    if (condition.phase == ConditionPhase::recovering) continue;
    if (!responds(state, key, ConditionPolicy::evacuate) || !affects(state, key, vm)) continue;
    const std::optional policy = policy_of(state.config.cluster.conditions, key);
    strongest = std::max(strongest, policy);
  }
  return strongest;
}

Notice describe(const ConditionKey& key, const NodeCondition& condition) {
  const std::string& detail = condition.detail;
  return notice::condition(std::string(yaml_value(key.kind)), key.subject, detail);
}

}  // namespace clusterd
