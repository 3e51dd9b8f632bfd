#include "clusterd/engine/data/sites/plan_members.h"

#include <algorithm>
#include <set>
#include <utility>

#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/offers/point_guard.h"
#include "clusterd/engine/data/sites/plan_records.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

// The feature level from which two rules in this file differ from those of release 0.1.0.
constexpr std::uint32_t kCorrectedLevel = 3;

std::set<VmId> declared_members(const Configuration& config, const std::string& name) {
  std::set<VmId> members;
  const auto plan = config.recovery_plans.find(name);
  if (plan == config.recovery_plans.end()) return members;
  for (const std::string& vm : plan->second.vms) {
    const auto declared = config.vms.find(vm);
    if (declared != config.vms.end()) members.insert(declared->second.domain.uuid);
  }
  return members;
}

// A holder is no proof, because a node with very many undeclared domains holds every new VM.
bool has_run_here(const ClusterState& state, const VmId& id) {
  const VmState& vm = state.vms.at(id);
  return vm.last_host || active_on(vm) || std::ranges::any_of(vm.holders, [&](const auto& holder) {
           return state.nodes.at(holder.first.node).facts.undeclared.contains(id);
         });
}

void note_departure(ClusterState& state, const VmId& id) {
  std::vector<VmId>& departed = state.sites.departed;
  std::erase(departed, id);
  if (departed.size() == kMaxDepartedVms) departed.erase(departed.begin());
  departed.push_back(id);
}

// A release alone must not start the VM, because its disks may be outdated.
void hold_departed(ClusterState& state, const VmId& id, VmState& vm) {
  vm.commanded = DesiredState::stopped;
  if (vm.hold && follows_migration(vm.hold->cause)) return;  // that one also reserves its disks
  place_hold(state, id, vm, NodeId(), HoldCause::left_plan);
}

// Returns whether the guest runs on a host that is known to be up.
bool runs_in_view(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  const auto host = vm == state.vms.end() ? std::nullopt : active_on(vm->second);
  return host && in_view(state, *host);
}

// Returns whether the other site may run the member, or may have newer data of it (D1). That site
// cannot have failed over while the guest ran here, but a holder on a lost node does not show this.
bool may_run_at_other_site(const ClusterState& state, const PlanState& plan, const VmId& id,
                           const PlanMember& member) {
  if (member.disks != DiskRole::live || !plan.is_owner()) return true;
  return !plan.cleared && !runs_in_view(state, id);
}

void release_member(ClusterState& state, const PlanState& plan, const VmId& id,
                    const PlanMember& member) {
  const bool departs = may_run_at_other_site(state, plan, id, member);
  const auto found = state.vms.find(id);
  const bool deleted = found == state.vms.end() || found->second.tombstone;
  if (departs && deleted) note_departure(state, id);
  const auto peer = state.sites.peers.find(plan.site);
  const bool is_unilateral = plan.shared && plan.is_owner() && !is_paired(state, plan.site);
  if (is_unilateral && peer != state.sites.peers.end()) peer->second.former_members.insert(id);
  if (found == state.vms.end()) return;
  VmState& vm = found->second;
  if (departs && !deleted) hold_departed(state, id, vm);
  // A reprotect has overwritten a part of these disks, so they hold no consistent data.
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain != nullptr && member.origin == ReplicaOrigin::reprotected &&
      is_replica(member.disks) && !member.has_point) {
    state.partial_disks.merge(exclusive_disks(domain->devices));
  }
  // The snapshots of a replica are unusable, because the other site has written to its disks.
  const bool is_own = member.disks == DiskRole::live || member.disks == DiskRole::diverged;
  if (!is_own && state.feature_level >= kCorrectedLevel) ++vm.disks.lineage;
  vm.restraints.plan = PlanGate::open;
  vm.disks.tracking_ended = true;
}

// Returns whether the site has answered that it has the VM in no plan that this site has dissolved.
bool cannot_fail_over(const ClusterState& state, const std::string& site, const VmId& id) {
  const PeerState& peer = state.sites.peers.at(site);
  if (!is_answered(peer)) return false;
  return std::ranges::all_of(peer.view->plans, [&](const auto& theirs) {
    const PlanState* own = plan_state(state, theirs.first);
    return !theirs.second.vms.contains(id) ||
           (own != nullptr && own->site == site && own->vms.contains(id));
  });
}

void follow_former_members(ClusterState& state, const std::string& site) {
  std::erase_if(state.sites.peers.at(site).former_members, [&](const VmId& id) {
    if (cannot_fail_over(state, site, id)) return true;
    if (state.vms.contains(id) && !std::as_const(state).vms.at(id).tombstone) return false;
    note_departure(state, id);
    return true;
  });
}

// While the VMs are away from home, or on their way, the sites could not agree on a change. A VM
// that the home site has not recovered is on its way: the plan has its only current data.
bool changes_members_too_early(const ClusterState& state, const Configuration& next,
                               const std::string& name, const PlanState& plan) {
  const auto is_live = [](const auto& vm) { return vm.second.disks == DiskRole::live; };
  const bool unrecovered = plan.home && !std::ranges::all_of(plan.vms, is_live);
  if (!is_changing_owner(plan) && plan.is_owner() == plan.home && !unrecovered) return false;
  // A reprotect of a withdrawn plan would never end, so it must not prevent the deletion.
  const bool dissolves = !is_paired(state, plan.site) || is_withdrawn(state, name);
  if (!next.recovery_plans.contains(name) && dissolves) return false;
  const std::set<VmId> before = declared_members(state.config, name);
  const std::set<VmId> after = declared_members(next, name);
  // A member that was removed while the other site took over must be declared again.
  return !std::ranges::includes(after, before) ||
         std::ranges::any_of(after, [&](const VmId& id) { return !plan.vms.contains(id); });
}

}  // namespace

void add_declared_members(ClusterState& state) {
  for (const auto& [name, declaration] : state.config.recovery_plans) {
    const auto [found, is_new] = state.sites.plans.try_emplace(name);
    PlanState& plan = found->second;
    const std::set<VmId> members = declared_members(state.config, name);
    if (is_new) {
      plan.site = declaration.site;
      plan.home = !declaration.received;
      // P1: a home site that is rebuilt from its files must not start what has failed over.
      plan.cleared = plan.home && std::ranges::any_of(members, [&](const VmId& id) {
                       return has_run_here(state, id);
                     });
      // D1: the other site may still have this plan, and may believe that it owns it.
      const auto former = state.sites.dissolved.find(name);
      if (former != state.sites.dissolved.end() && former->second.site == plan.site &&
          former->second.home == plan.home) {
        plan.generation = former->second.generation;
        plan.confirmations = former->second.confirmations;
        plan.shared = true;
      }
    }
    for (const VmId& id : members) {
      PlanMember member;
      member.disks = plan.home ? DiskRole::live : DiskRole::replica;
      member.term = plan.generation;
      member.since = state.time;
      plan.vms.try_emplace(id, member);
    }
  }
}

void remove_undeclared_members(ClusterState& state, const std::string& name, bool answered) {
  PlanState& plan = state.sites.plans.at(name);
  const bool deleted = !state.config.recovery_plans.contains(name);
  const bool dissolved = !plan.home || !plan.shared || (deleted && !is_paired(state, plan.site));
  const bool confirmed = answered && plan.cleared;
  const PlanView* view = peer_view(state, name);
  const std::set<VmId> declared = declared_members(state.config, name);
  std::erase_if(plan.vms, [&](const auto& member) {
    if (declared.contains(member.first)) return false;
    if (!dissolved && (!confirmed || peer_member(view, member.first) != nullptr)) return false;
    release_member(state, plan, member.first, member.second);
    return true;
  });
  if (!deleted || !(dissolved || (confirmed && view == nullptr))) return;
  if (plan.operation) end_operation(state, name, notice::plan_cancelled(), true);
  if (plan.shared && plan.is_owner() && !is_paired(state, plan.site)) {
    auto& known = state.sites.dissolved;
    if (known.size() == kMaxRecoveryPlans) known.erase(known.begin());
    known[name] = {plan.site, plan.home, plan.generation};
    if (state.feature_level >= kCorrectedLevel) known[name].confirmations = plan.confirmations;
  }
  if (!plan.receiving_node) state.sites.plans.erase(std::string(name));
}

void follow_departures(ClusterState& state) {
  for (const auto& [site, peer] : state.sites.peers) follow_former_members(state, site);
  std::vector<VmId> held;
  for (const auto& [id, vm] : state.vms.in(VmSet::tombstone)) {
    if (vm.hold && vm.hold->cause == HoldCause::left_plan) held.push_back(id);
  }
  // The copy at the other site has its own disks, so nothing here needs to stay reserved.
  for (const VmId& id : held) {
    note_departure(state, id);
    state.vms.at(id).hold.reset();
    erase_unused_tombstone(state, id);
  }
  // A plan that keeps a VM from starting takes the place of the hold.
  for (const auto& [name, plan] : state.sites.plans) {
    for (const auto& [id, member] : plan.vms) {
      if (member.disks == DiskRole::live || !state.vms.contains(id)) continue;
      const VmState& vm = std::as_const(state).vms.at(id);
      if (!vm.hold || vm.hold->cause != HoldCause::left_plan) continue;
      state.vms.at(id).hold.reset();
      state.vms.at(id).commanded.reset();
    }
  }
  std::erase_if(state.sites.departed, [&](const VmId& id) {
    if (!state.vms.contains(id) || std::as_const(state).vms.at(id).tombstone) return false;
    if (!is_away(state, id)) hold_departed(state, id, state.vms.at(id));
    return true;
  });
  std::erase_if(state.sites.dissolved, [&](const auto& one) {
    const auto peer = state.sites.peers.find(one.second.site);
    const bool forgotten = peer != state.sites.peers.end() && is_answered(peer->second) &&
                           !peer->second.view->plans.contains(one.first);
    const auto declared = state.config.recovery_plans.find(one.first);
    return forgotten || (declared != state.config.recovery_plans.end() &&
                         declared->second.site == one.second.site);
  });
}

void hold_former_members(ClusterState& state) {
  for (const auto& [site, peer] : state.sites.peers) {
    for (const VmId& id : peer.former_members) {
      if (!state.vms.contains(id) || runs_in_view(state, id) || is_away(state, id)) continue;
      VmState& vm = state.vms.at(id);
      // Another hold already needs the confirmation that the VM runs nowhere else.
      if (!vm.hold && !vm.tombstone) place_hold(state, id, vm, NodeId(), HoldCause::left_plan);
    }
  }
}

bool may_fail_over(const ClusterState& state, const std::string& site) {
  const auto peer = state.sites.peers.find(site);
  if (peer != state.sites.peers.end() && !peer->second.former_members.empty()) return true;
  return std::ranges::any_of(state.sites.plans, [&](const auto& plan) {
    return plan.second.site == site && plan.second.shared && plan.second.is_owner();
  });
}

std::vector<Finding> check_plan_changes(const ClusterState& state, const Configuration& next) {
  std::vector<Finding> findings;
  for (const auto& [name, plan] : state.sites.plans) {
    const std::string path = "recovery_plans." + name;
    const auto after = next.recovery_plans.find(name);
    const bool moves = after != next.recovery_plans.end() &&
                       (after->second.site != plan.site || after->second.received == plan.home);
    if (moves) {
      findings.push_back({path + ".site", notice::plan_site_fixed(name, plan.site)});
    } else if (changes_members_too_early(state, next, name, plan)) {
      findings.push_back({path, notice::plan_change_needs_home(name, plan.site)});
    }
  }
  for (const auto& [name, declaration] : next.recovery_plans) {
    for (const VmId& id : declared_members(next, name)) {
      const std::string* other = plan_of(state, id);
      if (other == nullptr || *other == name) continue;
      findings.push_back({"recovery_plans." + name + ".vms",
                          notice::plan_vm_still_member(vm_name(state, id), *other)});
    }
  }
  return findings;
}

bool is_withdrawn(const ClusterState& state, const std::string& name) {
  const PlanState& plan = state.sites.plans.at(name);
  if (plan.home || plan.is_owner() || !state.config.recovery_plans.contains(name)) return false;
  const PlanView* view = peer_view(state, name);
  if (view != nullptr) {
    return view->withdrawn && view->generation == plan.generation &&
           members_with_own_data(state, name).empty() && !guards_points(state, name);
  }
  // The home site may have forgotten the plan while its first offer was in transit. It may also
  // have lost its state, so a plan with any data stays.
  const auto peer = state.sites.peers.find(plan.site);
  return peer != state.sites.peers.end() && is_answered(peer->second) &&
         std::ranges::all_of(plan.vms, [](const auto& member) {
           return member.second.disks == DiskRole::replica && !member.second.has_point;
         });
}

}  // namespace clusterd
