#include "clusterd/engine/kernel/guest_recovery.h"

#include <algorithm>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/recovery.h"

namespace clusterd {
namespace {

bool has_agent_channel(const ClusterState& state, const VmDeclaration& declaration) {
  const auto& texts = state.config.domain_xml;
  return texts.contains(declaration.domain.xml) &&
         texts.at(declaration.domain.xml).text().find("org.qemu.guest_agent.0") !=
             std::string::npos;
}

// The copy of a VM without declared checks passes a test only if its agent replies.
bool has_replied_in_test(const ClusterState& state, const VmId& id, const VmState& vm) {
  const std::string* plan = plan_of(state, id);
  if (plan == nullptr || health_policy(state, vm) != nullptr) return false;
  const auto tests = state.sites.tests.find(*plan);
  if (tests == state.sites.tests.end()) return false;
  const std::optional<FinishedSiteTest>& last = tests->second.last;
  return last && std::ranges::any_of(last->result.vms, [&](const TestedVm& tested) {
           return tested.name == vm.name && tested.outcome == SiteTestOutcome::passed;
         });
}

// Returns when the operation that makes the disks live began to keep the VMs down.
ClusterTime start_of_move(const ClusterState& state, const PlanState& plan) {
  const std::optional<SiteOperation>& operation = plan.operation;
  if (!operation || operation->phase < SitePhase::activating) return state.time;
  return operation->kind == SiteOpKind::failback ? operation->phase_since : operation->since;
}

void follow_member(ClusterState& state, const std::string& name, const PlanState& plan,
                   const VmId& id, PlanMember& member) {
  // The result of an open operation includes the answer.
  if (!follow_guest(state, id, member.guest) || plan.operation) return;
  record(state, EventKind::vm_healthy, std::nullopt, id,
         notice::plan_late_answer(vm_name(state, id), name, state.time - member.moved_at));
}

}  // namespace

bool is_active_in_view(const ClusterState& state, const VmState& vm) {
  return std::ranges::any_of(vm.holders, [&](const auto& holder) {
    return is_active(holder.second.state) && in_view(state, holder.first);
  });
}

bool follow_guest(const ClusterState& state, const VmId& id, GuestRecovery& recovery) {
  // An agent may reply for the first time. After `due`, that no longer dates the end of this boot.
  const bool may_reply =
      recovery.state == RecoveryState::unchecked && recovery.due && state.time < *recovery.due;
  if (!recovery.is_open() && !may_reply) return false;
  const auto found = state.vms.find(id);
  if (found == state.vms.end() || !should_run(found->second)) {
    if (recovery.state_at(state.time) != RecoveryState::unchecked) {
      recovery.state = RecoveryState::stopped;
    }
    return false;
  }
  const VmState& vm = found->second;
  if (!is_active_in_view(state, vm)) return false;
  if (!recovery.due) {
    recovery.state = RecoveryState::booting;
    recovery.due = state.time + health_settings(state, vm).boot_grace;
  }
  // What a returning node reported before its loss is no evidence.
  const auto host = active_on(vm);
  if (!host || !is_reporting(state, *host)) return false;
  switch (guest_evidence(state, vm)) {
    case GuestEvidence::unchecked:
      recovery.state = RecoveryState::unchecked;
      return false;
    case GuestEvidence::awaited:
      recovery.state = RecoveryState::booting;
      return false;
    case GuestEvidence::answered:
      break;
  }
  recovery.state = RecoveryState::healthy;
  recovery.healthy = state.time;
  return true;
}

void await_arrived_guest(ClusterState& state, PlanState& plan, const VmId& id) {
  if (state.feature_level < kGuestRecoveryLevel) return;
  PlanMember& member = plan.vms.at(id);
  member.guest = {};
  member.moved_at = start_of_move(state, plan);
  VmState& vm = state.vms.at(id);
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return;
  if (has_replied_in_test(state, id, vm)) vm.guest.proven.agent = true;
  if (vm.commanded.value_or(vm.declared) != DesiredState::running) return;
  member.guest.state = RecoveryState::down;
  member.guest.may_have_agent =
      health_settings(state, vm).default_check && has_agent_channel(state, *declaration);
}

void follow_arrived_guests(ClusterState& state, const std::optional<VmId>& only) {
  for (auto& [name, plan] : state.sites.plans) {
    if (!only) {
      for (auto& [id, member] : plan.vms) follow_member(state, name, plan, id, member);
    } else if (const auto member = plan.vms.find(*only); member != plan.vms.end()) {
      follow_member(state, name, plan, *only, member->second);
    }
  }
}

bool awaits_first_reply(const ClusterState& state, const VmId& id, ClusterTime now) {
  const std::string* plan = plan_of(state, id);
  if (plan == nullptr) return false;
  const GuestRecovery& guest = state.sites.plans.at(*plan).vms.at(id).guest;
  return guest.may_have_agent && guest.state_at(now) == RecoveryState::booting;
}

}  // namespace clusterd
