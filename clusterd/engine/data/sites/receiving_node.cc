#include "clusterd/engine/data/sites/receiving_node.h"

#include <algorithm>
#include <tuple>
#include <utility>
#include <vector>

#include "clusterd/engine/cluster/fencing/census.h"
#include "clusterd/engine/data/restore/restore_records.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/readiness/apply_readiness.h"
#include "clusterd/engine/vm/readiness/disk_aliases.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/notices/standby_rules.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// Returns the VM if the receiving node writes its disks, and otherwise nullptr.
const VmState* replica_of(const ClusterState& state, const PlanState& plan, const VmId& id) {
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end() || vm->second.tombstone) return nullptr;
  return is_kept(plan, plan.vms.at(id)) ? &vm->second : nullptr;
}

// Returns whether this is a synced member whose boot has completed an inventory. R22 relies on that
// to fence it as idle. A boot that has the role has done so, even if its daemon has restarted.
bool may_receive(const ClusterState& state, const NodeBoot& host) {
  if (synced_member(state, host.node) == nullptr || is_quorum_node(state, host.node)) return false;
  return is_reporting(state, host) || std::ranges::any_of(state.sites.plans, [&](const auto& plan) {
           return plan.second.receiving_node == host;
         });
}

using PlanCounts = std::map<NodeId, std::size_t>;  // for each member that may receive

// How well a node suits all replicas of a plan. Smaller values are better.
struct ReceivingFitness {
  // The number of replicas that the node cannot write, which is all of them without the journal;
  // the number for which it is excluded; whether its journal fails steadily; whether it is unfit
  // for any work with disks; and whether it is a last resort for another reason. Only these take
  // the role from a node, because a handover interrupts the replication and ends a test.
  std::tuple<std::size_t, std::size_t, bool, bool, bool> handicap;
  bool is_recovering = false;  // its journal has failed until a moment ago
  std::uint64_t rank = 0;
};

// Returns the phase of the node's condition for the journal of the plan, or nullopt if it has none.
std::optional<ConditionPhase> journal_fault(const ClusterState& state, const std::string& name,
                                            NodeId id) {
  const auto declared = state.config.recovery_plans.find(name);
  if (declared != state.config.recovery_plans.end() && !declared->second.storage_adapter.empty()) {
    return std::nullopt;
  }
  const NodeConditions& conditions = state.nodes.at(id).conditions;
  const auto found = conditions.find({ConditionKind::journal, state.sites.plans.at(name).site});
  return found == conditions.end() ? std::nullopt : std::optional(found->second.phase);
}

ReceivingFitness receiving_fitness(const ClusterState& state, const std::string& name, NodeId id) {
  const PlanState& plan = state.sites.plans.at(name);
  std::size_t replicas = 0;
  const PlacementNode node(state, id, state.time);
  std::size_t excluded = 0;
  bool is_last_resort = false;
  std::uint64_t rank = 0;
  for (const auto& [vm_id, member] : plan.vms) {
    const VmState* vm = replica_of(state, plan, vm_id);
    if (vm == nullptr) continue;
    ++replicas;
    const Fitness one = fitness({state, *vm}, node, NodePurpose::receive, Detail::omit);
    if (one.fit == Fit::excluded) {
      ++excluded;
      continue;
    }
    if (one.fit == Fit::last_resort) is_last_resort = true;
    rank |= one.rank;
  }
  const auto fault = journal_fault(state, name, id);
  const bool is_recovering = fault == ConditionPhase::recovering;
  return {{fault && !is_recovering ? replicas : excluded, excluded, fault == ConditionPhase::active,
           !is_fit_for_disk_work(state, id), is_last_resort},
          is_recovering,
          rank};
}

bool is_unsteady(const ClusterState& state, NodeId node) {
  return quarantined_until(state.nodes.at(node), state.time).has_value();
}

// Returns whether the plan has a receiving node, and no other node suits it better.
bool keeps_receiving(const ClusterState& state, const std::string& name, const PlanCounts& counts) {
  const PlanState& plan = state.sites.plans.at(name);
  if (!plan.receiving_node || !counts.contains(plan.receiving_node->node)) return false;
  const auto own = receiving_fitness(state, name, plan.receiving_node->node).handicap;
  return own == decltype(own)() || std::ranges::none_of(counts, [&](const auto& other) {
           // After a common outage, the receiving node may merely not have checked again yet.
           const ReceivingFitness theirs = receiving_fitness(state, name, other.first);
           return theirs.handicap < own && !theirs.is_recovering;
         });
}

// Precondition: `counts` is not empty.
NodeId best_receiving_node(const ClusterState& state, const std::string& name,
                           const PlanCounts& counts) {
  const auto rank = [&](const auto& node) {
    const auto [handicap, is_recovering, own_rank] = receiving_fitness(state, name, node.first);
    return std::tuple(handicap, is_recovering, own_rank, is_unsteady(state, node.first),
                      node.second);
  };
  return std::ranges::min_element(counts, {}, rank)->first;
}

}  // namespace

bool is_kept(const PlanState& plan, const PlanMember& member) {
  return plan.is_owner() ? member.disks == DiskRole::activating : is_replica(member.disks);
}

bool needs_receiving_node(const PlanState& plan) {
  return std::ranges::any_of(plan.vms, [&](const auto& vm) { return is_kept(plan, vm.second); });
}

bool awaits_journal(const ClusterState& state, const std::string& plan, const PlanMember& member) {
  const auto declared = state.config.recovery_plans.find(plan);
  return member.origin == ReplicaOrigin::handed_over && is_replica(member.disks) &&
         declared != state.config.recovery_plans.end() && declared->second.storage_adapter.empty();
}

std::map<std::string, NodeId> choose_receiving_nodes(const ClusterState& state) {
  PlanCounts counts;
  for (const auto& [node, member] : state.view.voters) {
    if (may_receive(state, {node, member.boot})) counts[node] = 0;
  }
  std::map<std::string, NodeId> chosen;
  std::vector<std::string> unassigned;
  for (const auto& [name, plan] : state.sites.plans) {
    if (counts.empty() || !needs_receiving_node(plan)) continue;
    if (keeps_receiving(state, name, counts)) {
      ++counts.at(chosen[name] = plan.receiving_node->node);
    } else {
      unassigned.push_back(name);
    }
  }
  // No plan moves merely to even out the counts, because a handover interrupts the replication.
  for (const std::string& name : unassigned) {
    ++counts.at(chosen[name] = best_receiving_node(state, name, counts));
  }
  return chosen;
}

// A role that could not be performed stays where it is, so that R22 can still fence its node.
bool is_role_available(const ClusterState& state, const std::string& name, NodeId taker) {
  const PlanState& plan = state.sites.plans.at(name);
  if (!plan.receiving_node) return true;
  const NodeState& holder = state.nodes.at(plan.receiving_node->node);
  if (holder.boot != plan.receiving_node->boot || !have_writers_ended(holder)) return false;
  // Only its daemon can demote the primary of a mirror.
  const auto is_closed = [&](const auto& member) {
    const VmState* vm = replica_of(state, plan, member.first);
    return vm != nullptr && vm_storage().closed_on(state, *vm, taker).has_value();
  };
  return std::ranges::none_of(plan.vms, is_closed) &&
         std::get<0>(receiving_fitness(state, name, taker).handicap) == 0;
}

std::optional<Notice> receiving_node_blocker(const ClusterState& state, const PlanState& plan) {
  if (!plan.receiving_node || in_view(state, *plan.receiving_node)) return std::nullopt;
  return notice::receiving_node_absent(node_name(state, plan.receiving_node->node));
}

std::optional<Notice> replica_blocker(const ClusterState& state, const PlanState& plan,
                                      const VmId& id) {
  if (const auto vm = state.vms.find(id); vm != state.vms.end() && is_kept(plan, plan.vms.at(id))) {
    if (auto alias = alias_write_blocker(state, vm->second)) return alias;
    if (plan.receiving_node) {
      const NodeId node = plan.receiving_node->node;
      if (const auto closed = vm_storage().closed_on(state, vm->second, node)) {
        return notice::replica_out_of_reach(vm->second.name, node_name(state, node), *closed);
      }
    }
  }
  // A replica without a point is compared and written in full, and its storage then becomes the
  // reference. Otherwise a site could not be protected again after the loss of its storage.
  const PlanMember& member = plan.vms.at(id);
  if (!plan.receiving_node || (member.disks == DiskRole::replica && !member.has_point)) return {};
  const NodeId node = plan.receiving_node->node;
  const VmState* vm = replica_of(state, plan, id);
  if (vm == nullptr) return std::nullopt;
  const auto excluded = hard_exclusion(state, *vm, node, NodePurpose::receive);
  if (!excluded) return std::nullopt;
  return notice::replica_out_of_reach(vm->name, node_name(state, node), describe(*excluded));
}

void release_plans_of(ClusterState& state, const NodeBoot& host) {
  bool released = false;
  for (auto& [name, plan] : state.sites.plans) {
    if (plan.receiving_node != host) continue;
    plan.receiving_node.reset();
    released = true;
  }
  if (released) update_plans(state);
}

std::optional<Notice> on(ApplyContext& entry, const ChangeReceivingNode& body) {
  ClusterState& state = entry.state;
  const auto host = sending_member(entry);
  if (!host || synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (is_dead(state, *host)) return notice::sender_confirmed_dead();
  const auto found = state.sites.plans.find(body.plan);
  if (found == state.sites.plans.end()) return notice::plan_not_found(body.plan);
  PlanState& plan = found->second;
  if (body.keeps) {
    if (auto blocker = view_blocker(state)) return blocker;
    if (!is_role_available(state, body.plan, host->node) || !needs_receiving_node(plan)) {
      return notice::plan_step_not_due(body.plan);
    }
    if (!may_receive(state, *host)) {
      return notice::inventory_incomplete(node_name(state, host->node));
    }
    plan.receiving_node = host;
    demand_durable(state);
  } else {
    if (plan.receiving_node != host) return notice::plan_step_not_due(body.plan);
    plan.receiving_node.reset();
    update_plans(state);  // a deleted plan has waited for this
  }
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportPoints& body) {
  const auto found = entry.state.sites.plans.find(body.plan);
  if (found == entry.state.sites.plans.end()) return notice::plan_not_found(body.plan);
  PlanState& plan = found->second;
  if (!plan.receiving_node || plan.receiving_node != sending_member(entry) ||
      plan.generation != body.generation) {
    return notice::plan_step_not_due(body.plan);
  }
  for (const auto& [id, has_point] : body.has_point) {
    const auto member = plan.vms.find(id);
    if (member != plan.vms.end() && is_replica(member->second.disks)) {
      const bool is_first = has_point && !member->second.has_point;
      member->second.has_point = has_point;
      if (has_point && awaits_journal(entry.state, body.plan, member->second)) {
        member->second.origin = ReplicaOrigin::reprotected;
      }
      // The sender has written the disks. Another node may have older ones of the same name (R33).
      const bool written = is_first && member->second.disks == DiskRole::replica;
      if (!written || !entry.state.vms.contains(id)) continue;
      adopt_storage(entry.state, id, entry.sender);
      const auto* sources = body.sources.contains(id) ? &body.sources.at(id) : nullptr;
      if (entry.state.vms.at(id).holders.empty()) note_replaced_disks(entry.state, id, sources);
    }
  }
  note_plan_change(entry.state);
  demand_durable(entry.state);
  return std::nullopt;
}

}  // namespace clusterd
