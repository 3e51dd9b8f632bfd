#include "clusterd/engine/data/sites/receiving_node.h"

#include <algorithm>
#include <tuple>

#include "clusterd/engine/data/restore/restore_records.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/engine/vm/constraints/disk_access.h"
#include "clusterd/engine/vm/readiness/apply_readiness.h"
#include "clusterd/engine/vm/readiness/disk_aliases.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

std::optional<Exclusion> replica_exclusion(const ClusterState& state, const PlanState& plan,
                                           const VmId& id, NodeId node, Detail detail) {
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end() || vm->second.tombstone || !is_kept(plan, plan.vms.at(id))) return {};
  return disk_access_exclusion(state, vm->second, node, DiskAccess::use, detail);
}

std::size_t count_excluded_replicas(const ClusterState& state, const PlanState& plan, NodeId node) {
  return static_cast<std::size_t>(std::ranges::count_if(plan.vms, [&](const auto& member) {
    return replica_exclusion(state, plan, member.first, node, Detail::omit).has_value();
  }));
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

bool is_fit_for_replication(const ClusterState& state, NodeId node) {
  if (synced_member(state, node) == nullptr) return false;
  const NodeState& record = state.nodes.at(node);
  return !record.maintenance && !record.clean_shutdown && !record.facts.no_quorum &&
         record.facts.problem.empty();
}

bool should_receive(const ClusterState& state, const PlanState& plan, NodeId node) {
  const auto rank = [&](NodeId one) {
    const bool has_role = plan.receiving_node && plan.receiving_node->node == one;
    const bool fit = is_fit_for_replication(state, one);
    return std::tuple(count_excluded_replicas(state, plan, one), !fit, !has_role, one);
  };
  if (synced_member(state, node) == nullptr) return false;
  const auto own = rank(node);
  if (own == std::tuple(std::size_t{0}, false, false, node)) return true;
  return std::ranges::none_of(state.view.members, [&](const auto& member) {
    return member.second.phase == MemberPhase::synced && rank(member.first) < own;
  });
}

std::optional<Notice> replica_blocker(const ClusterState& state, const PlanState& plan,
                                      const VmId& id) {
  if (const auto vm = state.vms.find(id); vm != state.vms.end() && is_kept(plan, plan.vms.at(id))) {
    if (auto alias = alias_write_blocker(state, vm->second)) return alias;
  }
  // A replica without a point is compared and written in full, and its storage then becomes the
  // reference. Otherwise a site could not be protected again after the loss of its storage.
  const PlanMember& member = plan.vms.at(id);
  if (!plan.receiving_node || (member.disks == DiskRole::replica && !member.has_point)) return {};
  const NodeId node = plan.receiving_node->node;
  const auto excluded = replica_exclusion(state, plan, id, node, Detail::full);
  if (!excluded) return std::nullopt;
  return notice::replica_out_of_reach(state.vms.at(id).name, node_name(state, node),
                                      describe(*excluded));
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
    if (plan.receiving_node || !needs_receiving_node(plan)) {
      return notice::plan_step_not_due(body.plan);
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
      if (entry.state.vms.at(id).holders.empty()) note_replaced_disks(entry.state, id);
    }
  }
  demand_durable(entry.state);
  return std::nullopt;
}

}  // namespace clusterd
