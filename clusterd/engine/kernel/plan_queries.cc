#include "clusterd/engine/kernel/plan_queries.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {

const PlanState* plan_state(const ClusterState& state, const std::string& name) {
  const auto found = state.sites.plans.find(name);
  return found == state.sites.plans.end() ? nullptr : &found->second;
}

bool owns_plan(const ClusterState& state, const std::string& name) {
  const PlanState* plan = plan_state(state, name);
  return plan != nullptr && plan->is_owner();
}

const std::string* plan_of(const ClusterState& state, const VmId& vm) {
  for (const auto& [name, plan] : state.sites.plans) {
    if (plan.vms.contains(vm)) return &name;
  }
  return nullptr;
}

bool is_paired(const ClusterState& state, const std::string& site) {
  return state.config.sites.contains(site) && state.sites.credentials.contains(site);
}

bool site_reachable(const ClusterState& state, const std::string& site) {
  const auto peer = state.sites.peers.find(site);
  return peer != state.sites.peers.end() &&
         std::ranges::any_of(peer->second.in_contact,
                             [&](NodeId node) { return synced_member(state, node) != nullptr; });
}

const PlanView* peer_view(const ClusterState& state, const std::string& name) {
  const PlanState* plan = plan_state(state, name);
  if (plan == nullptr) return nullptr;
  const auto peer = state.sites.peers.find(plan->site);
  if (peer == state.sites.peers.end() || !peer->second.view) return nullptr;
  const auto& plans = peer->second.view->plans;
  const auto view = plans.find(name);
  // Both sites may have declared a plan of this name.
  return view == plans.end() || view->second.home == plan->home ? nullptr : &view->second;
}

const PlanVm* peer_member(const PlanView* view, const VmId& id) {
  if (view == nullptr) return nullptr;
  const auto found = view->vms.find(id);
  return found == view->vms.end() ? nullptr : &found->second;
}

bool is_changing_owner(const PlanState& plan) {
  return plan.operation && plan.operation->kind != SiteOpKind::reprotect;
}

bool is_live_at(const PlanView* view, const VmId& id) {
  const PlanVm* member = peer_member(view, id);
  return member != nullptr && member->disks == DiskRole::live;
}

bool is_vacated(const ClusterState& state, const PlanState& plan) {
  return std::ranges::all_of(plan.vms, [&](const auto& member) {
    const auto found = state.vms.find(member.first);
    if (found == state.vms.end()) return true;
    const VmState& vm = found->second;
    if (!vm.holders.empty() || vm.operation || vm.hold) return false;
    return is_replica(member.second.disks) || !missing_report(state, member.first, vm);
  });
}

PlanGate gate_of(const PlanState& plan, const PlanMember& member) {
  if (!plan.is_owner() || member.disks != DiskRole::live) return PlanGate::evicted;
  const auto& operation = plan.operation;
  if (operation && operation->kind == SiteOpKind::switchover) return PlanGate::closed;
  if (!plan.cleared) return PlanGate::waiting;
  // The VMs become startable together, so that priorities and `start_after_timeout` apply to all.
  const bool activating = operation && operation->phase == SitePhase::activating;
  return activating ? PlanGate::waiting : PlanGate::open;
}

bool is_disputed(const ClusterState& state, const std::string& name) {
  const PlanView* view = peer_view(state, name);
  if (view == nullptr || !view->is_owner() || view->cleared) return false;
  const PlanState& plan = state.sites.plans.at(name);
  return plan.is_owner() && !plan.cleared && !plan.confirmations.includes(view->confirmations) &&
         !view->confirmations.includes(plan.confirmations);
}

Notice why_not_cleared(const ClusterState& state, const std::string& name) {
  const std::string& site = state.sites.plans.at(name).site;
  if (is_disputed(state, name)) return notice::plan_disputed(name, site);
  return (is_paired(state, site) ? notice::plan_awaits_site : notice::plan_awaits_pairing)(name,
                                                                                           site);
}

std::optional<Notice> plan_blocker(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  if (vm == state.vms.end() || vm->second.restraints.plan == PlanGate::open) return std::nullopt;
  const std::string* name = plan_of(state, id);
  if (name == nullptr) return notice::vm_should_not_run(vm->second.name);
  const PlanState& plan = state.sites.plans.at(*name);
  if (!plan.is_owner()) return notice::plan_owned_elsewhere(*name, plan.site);
  if (!plan.cleared) return why_not_cleared(state, *name);
  if (plan.operation) return notice::plan_busy(*name, operation_name(plan.operation->kind));
  return notice::plan_disks_not_current(vm->second.name, *name);
}

bool is_away(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  return vm != state.vms.end() && vm->second.restraints.plan == PlanGate::evicted;
}

bool after_start_pending(const ClusterState& state, const VmId& vm) {
  if (!state.sites.records.after_start.contains(vm)) return false;
  const auto known = state.vms.find(vm);
  return known != state.vms.end() && should_run(known->second);
}

void restart_replica(const ClusterState& state, const PlanState& plan, PlanMember& member) {
  const bool created = member.origin == ReplicaOrigin::created;
  member = {{DiskRole::replica, false},
            created ? ReplicaOrigin::created : ReplicaOrigin::reprotected,
            plan.generation,
            state.time,
            member.live_disks};
}

const PlanVm* standby_disks(const ClusterState& state, const std::string& name, const VmId& id) {
  const PlanState& plan = state.sites.plans.at(name);
  if (plan.is_owner()) return peer_member(peer_view(state, name), id);
  return plan.vms.contains(id) ? &plan.vms.at(id) : nullptr;
}

void note_plan_change(ClusterState& state) {
  state.sites.changed_at = state.time;
  for (auto& [name, plan] : state.sites.plans) {
    for (auto& [id, member] : plan.vms) {
      const PlanVm* standby = standby_disks(state, name, id);
      const bool is_kept = standby != nullptr && is_replica(standby->disks);
      if (is_kept && standby->has_point) member.protected_in = plan.generation;
      const bool is_empty = is_kept && !standby->has_point;
      member.empty_since =
          is_empty ? std::optional(member.empty_since.value_or(state.time)) : std::nullopt;
    }
  }
}

void update_gates(ClusterState& state, const PlanState& plan) {
  for (const auto& [id, member] : plan.vms) {
    const auto found = state.vms.find(id);
    const PlanGate gate = gate_of(plan, member);
    if (found == state.vms.end() || found->second.restraints.plan == gate) continue;
    const auto backups = state.backups.vms.find(id);
    if (found->second.restraints.plan == PlanGate::evicted && backups != state.backups.vms.end()) {
      backups->second.arrived = state.time;
    }
    found->second.restraints.plan = gate;
    found->second.eligible_since = state.time;
  }
}

void assume_ownership(ClusterState& state, const std::string& name) {
  const auto found = state.sites.plans.find(name);
  if (found == state.sites.plans.end()) return;
  PlanState& plan = found->second;
  if (!plan.is_owner()) plan.generation = plan.generation.next();
  plan.cleared = true;
  plan.operation.reset();
  for (auto& [id, member] : plan.vms) member.disks = DiskRole::live;
  update_gates(state, plan);
}

std::string operation_name(SiteOpKind kind) {
  return std::string(yaml_value(kind));
}

}  // namespace clusterd
