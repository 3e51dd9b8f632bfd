#include "clusterd/engine/data/sites/operations.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "clusterd/engine/data/offers/plan_problems.h"
#include "clusterd/engine/data/restore/restore_records.h"
#include "clusterd/engine/data/sites/plan_records.h"
#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/final_points.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/firmware/apply_firmware.h"
#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/mirror_config.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/point_guard.h"
#include "clusterd/notices/recovery.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

struct ServeFailback {};
struct EndSiteOperation {
  std::optional<Notice> failure;
  bool cancelled = false;
};
using PlanStep = std::variant<std::monostate, SitePhase, ServeFailback, EndSiteOperation>;

std::optional<Notice> member_blocker(const ClusterState& state, const std::string& name,
                                     const VmId& id) {
  const PlanState& plan = state.sites.plans.at(name);
  const PlanVm* theirs = peer_member(peer_view(state, name), id);
  const auto found = state.vms.find(id);
  if (found == state.vms.end() || found->second.tombstone) {
    return notice::plan_peer_not_ready(name, plan.site);
  }
  const VmState& vm = found->second;
  if (theirs != nullptr && theirs->disks == DiskRole::diverged) {
    return notice::plan_peer_diverged(name, plan.site);
  }
  if (theirs == nullptr || !is_replica(theirs->disks) || !theirs->has_point) {
    return notice::plan_peer_lacks_replica(vm.name, plan.site);
  }
  if (desired(vm) == DesiredState::unmanaged) return notice::plan_vm_unmanaged(vm.name);
  if (vm.hold) return notice::vm_held(vm.name, hold_reason(state, vm));
  if (!resources_of(state.config, *vm_declaration(state, vm)).empty()) {
    return notice::plan_vm_uses_resources(vm.name);
  }
  if (auto blocker = disk_blocker(state, id, vm)) return blocker;
  return vm.holders.empty() ? disk_copy_blocker(state, vm) : std::nullopt;
}

// P4
bool may_hand_over(const ClusterState& state, const PlanState& plan) {
  if (!plan.cleared || !is_vacated(state, plan)) return false;
  return std::ranges::none_of(
      plan.vms, [&](const auto& member) { return needs_final_delta(state, plan, member.first); });
}

void hand_over(ClusterState& state, const std::string& name, PlanState& plan) {
  plan.generation = plan.generation.next();
  plan.cleared = false;
  for (auto& [id, member] : plan.vms) {
    if (is_replica(member.disks)) restart_replica(state, plan, member);
    if (member.disks != DiskRole::live) continue;
    const std::optional<FinalPoint> sent = member.final_point;
    member = {{DiskRole::handed_over, true},
              ReplicaOrigin::handed_over,
              plan.generation,
              plan.operation->phase_since,
              live_disks_of(state, id)};
    member.final_point = sent;
  }
  plan.operation->sent.clear();
  plan.operation->errors.clear();
  record_site_event(state, notice::plan_handed_over(name, plan.generation.value, plan.site));
}

std::vector<std::string> members_to_resync(const ClusterState& state, const PlanState& plan,
                                           const PlanView* view) {
  return members_where(state, plan, [&](const VmId& id, const PlanMember& member) {
    return is_live_at(view, id) && !member.has_point;
  });
}

std::vector<std::string> members_to_start(const ClusterState& state, const PlanState& plan) {
  return members_where(state, plan, [&](const VmId& id, const PlanMember&) {
    const auto vm = state.vms.find(id);
    return vm != state.vms.end() && should_run(vm->second) && !active_on(vm->second);
  });
}

// Returns the members that the open operation has started, and whose guests are in this state.
std::vector<std::string> arrived_members(const ClusterState& state, const PlanState& plan,
                                         RecoveryState wanted, ClusterTime now) {
  return members_where(state, plan, [&](const VmId& id, const PlanMember& member) {
    return has_arrived_with(member, *plan.operation) && member.guest.state_at(now) == wanted &&
           state.vms.contains(id) && active_on(state.vms.at(id));
  });
}

std::vector<std::string> members_to_activate(const ClusterState& state, const PlanState& plan) {
  return members_where(state, plan, [](const VmId&, const PlanMember& member) {
    return member.disks == DiskRole::activating;
  });
}

PlanStep switchover_step(const ClusterState& state, const std::string& name, const PlanView* view) {
  const PlanState& plan = state.sites.plans.at(name);
  const SiteOperation& operation = *plan.operation;
  if (operation.request && (view == nullptr || view->request != operation.request)) {
    return EndSiteOperation{notice::plan_cancelled(), true};
  }
  // V8: after a handover that the other site refuses, the VMs would run at neither site.
  if (view != nullptr && view->guards_points) {
    return EndSiteOperation{notice::plan_peer_guards_points(name, plan.site)};
  }
  if (may_hand_over(state, plan) && operation.phase == SitePhase::sending) {
    return SitePhase::handed_over;
  }
  const bool vacated = is_vacated(state, plan);
  if (vacated == (operation.phase == SitePhase::sending)) return {};
  return vacated ? SitePhase::sending : SitePhase::stopping;
}

PlanStep starting_step(const ClusterState& state, const PlanState& plan, ClusterTime now) {
  if (!members_to_activate(state, plan).empty()) return {};
  if (auto waiting = members_to_start(state, plan); !waiting.empty()) {
    const bool hopeless = std::ranges::any_of(plan.vms, [&](const auto& member) {
      const auto vm = state.vms.find(member.first);
      return vm != state.vms.end() && should_run(vm->second) && vm->second.failures.given_up;
    });
    if (!hopeless && now < plan.operation->phase_since + kSiteStartTimeout) return {};
    return EndSiteOperation{notice::plan_vms_not_started(abbreviated_list(std::move(waiting)))};
  }
  if (now < plan.operation->phase_since + kSiteStartTimeout &&
      !arrived_members(state, plan, RecoveryState::booting, now).empty()) {
    return {};
  }
  auto missing = members_where(state, plan, [](const VmId&, const PlanMember& member) {
    return member.disks != DiskRole::live;
  });
  if (!missing.empty()) {
    return EndSiteOperation{notice::plan_vms_not_recovered(abbreviated_list(std::move(missing)))};
  }
  auto silent = members_where(state, plan, [&](const VmId&, const PlanMember& member) {
    return has_arrived_with(member, *plan.operation) && member.guest.is_open();
  });
  if (silent.empty()) return EndSiteOperation{};
  return EndSiteOperation{notice::plan_guests_silent(abbreviated_list(std::move(silent)))};
}

PlanStep next_step(const ClusterState& state, const std::string& name, ClusterTime now) {
  const PlanState& plan = state.sites.plans.at(name);
  const PlanView* view = peer_view(state, name);
  const bool agrees = view != nullptr && view->generation == plan.generation;
  if (!plan.operation) {
    const bool asked = agrees && view->home && view->request && view->request != plan.refused;
    return asked && plan.cleared ? PlanStep(ServeFailback{}) : PlanStep();
  }
  const SiteOperation& operation = *plan.operation;
  switch (operation.phase) {
    case SitePhase::stopping:
    case SitePhase::sending:
      return switchover_step(state, name, view);
    case SitePhase::handed_over:
      if (!agrees || !view->cleared || view->busy) return {};
      if (view->failed) return EndSiteOperation{notice::plan_failed_at_peer(plan.site)};
      return EndSiteOperation{};
    case SitePhase::resyncing:
      if (!agrees || !members_to_resync(state, plan, view).empty()) return {};
      if (operation.kind == SiteOpKind::failback) return SitePhase::requesting;
      return EndSiteOperation{};
    case SitePhase::requesting:
      if (view == nullptr || view->refused != operation.id) return {};
      return EndSiteOperation{notice::plan_failed_at_peer(plan.site)};
    case SitePhase::activating: {
      // One disk that cannot be recovered must not keep the other VMs down.
      const bool tried = std::ranges::all_of(plan.vms, [&](const auto& member) {
        return member.second.disks != DiskRole::activating ||
               operation.errors.contains(member.first) ||
               replica_blocker(state, plan, member.first);
      });
      return tried && plan.cleared ? PlanStep(SitePhase::starting) : PlanStep();
    }
    case SitePhase::starting:
      return starting_step(state, plan, now);
  }
  return {};
}

void serve_failback(ClusterState& state, const std::string& name) {
  std::optional<Notice> blocker = switchover_blocker(state, name);
  open_operation(state, name, SiteOpKind::switchover, SitePhase::stopping).request =
      peer_view(state, name)->request;
  if (blocker) end_operation(state, name, std::move(blocker));
}

bool is_task_current(const ApplyContext& entry, const PlanState& plan, const ReportSiteTask& body) {
  const auto member = plan.vms.find(body.vm);
  const auto vm = entry.state.vms.find(body.vm);
  if (!plan.operation || plan.operation->id != body.operation || member == plan.vms.end() ||
      vm == entry.state.vms.end()) {
    return false;
  }
  if (body.kind == ReplicationTaskKind::activate) {
    return member->second.disks == DiskRole::activating && plan.receiving_node &&
           plan.receiving_node == sending_member(entry);
  }
  return plan.operation->kind == SiteOpKind::switchover && plan.is_owner() &&
         vm->second.holders.empty() && vm->second.generation == body.run && !vm->second.tombstone &&
         !hard_exclusion(entry.state, vm->second, entry.sender, NodePurpose::open);
}

// Returns why no node works on the disks of a member, although the open operation needs that.
std::optional<Notice> access_blocker(const ClusterState& state, const PlanState& plan) {
  for (const auto& [id, member] : plan.vms) {
    if (auto blocker = replica_blocker(state, plan, id)) return blocker;
    if (plan.operation->phase != SitePhase::sending || !needs_final_delta(state, plan, id))
      continue;
    const auto vm = state.vms.find(id);
    if (vm == state.vms.end() || vm->second.tombstone) continue;
    if (auto blocker = disk_copy_blocker(state, vm->second)) return blocker;
  }
  return std::nullopt;
}

}  // namespace

SitePlan plan_sites(const ClusterState& state, ClusterTime now) {
  SitePlan due;
  if (view_blocker(state)) return due;
  for (const auto& [name, plan] : state.sites.plans) {
    if (!std::holds_alternative<std::monostate>(next_step(state, name, now))) {
      due.intents.push_back({name});
    } else if (plan.operation && plan.operation->phase == SitePhase::starting) {
      const ClusterTime limit = plan.operation->phase_since + kSiteStartTimeout;
      if (limit > now) keep_earliest(due.next, limit);
      for (const auto& [id, member] : plan.vms) {
        if (member.guest.due > now) keep_earliest(due.next, *member.guest.due);
      }
    }
  }
  return due;
}

std::optional<Notice> switchover_blocker(const ClusterState& state, const std::string& name) {
  const PlanState& plan = state.sites.plans.at(name);
  if (!plan.is_owner()) return notice::plan_owned_elsewhere(name, plan.site);
  if (!plan.cleared) return why_not_cleared(state, name);
  if (auto blocker = start_blocker(state)) return blocker;
  if (!site_reachable(state, plan.site)) return notice::plan_peer_unreachable(plan.site);
  const PlanView* view = peer_view(state, name);
  if (view == nullptr || view->generation != plan.generation || !view->vacated) {
    return notice::plan_peer_not_ready(name, plan.site);
  }
  if (view->guards_points) return notice::plan_peer_guards_points(name, plan.site);
  for (const auto& [id, member] : plan.vms) {
    if (member.disks == DiskRole::live) {
      if (auto blocker = member_blocker(state, name, id)) return blocker;
    } else if (is_only_copy(member, peer_member(view, id))) {
      return notice::plan_peer_lacks_replica(vm_name(state, id), plan.site);
    }
  }
  if (!plan.home) {
    // After the handover, the VMs would run at neither site.
    const OfferStatus* status = standby_status(state, name);
    for (const Notice& problem : status != nullptr ? status->problems : std::vector<Notice>()) {
      if (problem == notice::plan_replica_unusable)
        return notice::plan_peer_has_problem(plan.site, problem);
    }
    return std::nullopt;
  }
  // One node receives all replicas of a plan, so a failback would be impossible.
  const auto declared = state.config.recovery_plans.find(name);
  if (declared != state.config.recovery_plans.end() &&
      !has_node_with_all_copies(state.config, declared->second)) {
    return notice::plan_mirrors_without_common_node(name);
  }
  const std::vector<Notice> problems = plan_problems(state, name);
  // Such problems are listed last. The points of the live VMs were checked above, and any other VM
  // gets none: it returns to the disks that the other site has kept.
  if (problems.empty() || allows_switchover(problems.front())) return std::nullopt;
  return notice::plan_peer_has_problem(plan.site, problems.front());
}

bool needs_final_delta(const ClusterState& state, const PlanState& plan, const VmId& id) {
  if (plan.vms.at(id).disks != DiskRole::live) return false;
  const auto vm = state.vms.find(id);
  const auto sent = plan.operation->sent.find(id);
  return vm == state.vms.end() || sent == plan.operation->sent.end() ||
         sent->second != vm->second.generation;
}

std::optional<Notice> operation_blocker(const ClusterState& state, const std::string& name) {
  const PlanState& plan = state.sites.plans.at(name);
  const SiteOperation& operation = *plan.operation;
  if (auto blocker = plan.is_owner() ? start_blocker(state) : std::nullopt) return blocker;
  if (plan.is_owner() && !plan.cleared) return why_not_cleared(state, name);
  if (auto absent = receiving_node_blocker(state, plan)) return absent;
  const bool local =
      operation.phase == SitePhase::activating || operation.phase == SitePhase::starting;
  if (!local && !site_reachable(state, plan.site)) return notice::plan_peer_unreachable(plan.site);
  const PlanView* view = peer_view(state, name);
  if (operation.phase == SitePhase::handed_over && view != nullptr && view->guards_points) {
    return notice::plan_peer_guards_points(name, plan.site);
  }
  if (auto blocker = access_blocker(state, plan)) return blocker;
  if (!operation.errors.empty()) {
    const auto& [vm, error] = *operation.errors.begin();
    return notice::progress_site_retrying(vm_name(state, vm), std::string(error));
  }
  return std::nullopt;
}

std::vector<std::string> pending_members(const ClusterState& state, const std::string& name) {
  const PlanState& plan = state.sites.plans.at(name);
  const auto listed = [&](auto matches) {
    return members_where(state, plan,
                         [&](const VmId& id, const PlanMember&) { return matches(id); });
  };
  switch (plan.operation->phase) {
    case SitePhase::stopping:
      return listed([&](const VmId& id) {
        return state.vms.contains(id) && !state.vms.at(id).holders.empty();
      });
    case SitePhase::sending:
      return listed([&](const VmId& id) { return needs_final_delta(state, plan, id); });
    case SitePhase::handed_over:
    case SitePhase::requesting:
      return listed([](const VmId&) { return true; });
    case SitePhase::resyncing:
      return members_to_resync(state, plan, peer_view(state, name));
    case SitePhase::activating:
      return members_to_activate(state, plan);
    case SitePhase::starting:
      break;
  }
  std::vector<std::string> names = members_to_start(state, plan);
  const auto booting = arrived_members(state, plan, RecoveryState::booting, state.time);
  names.insert(names.end(), booting.begin(), booting.end());
  return names;
}

Notice operation_progress(const ClusterState& state, const std::string& name) {
  if (auto blocker = operation_blocker(state, name)) return *blocker;
  const PlanState& plan = state.sites.plans.at(name);
  std::vector<std::string> names = pending_members(state, name);
  // For a moment at the end of a phase, no VM is pending. The message then names all of them.
  if (names.empty()) names = members_where(state, plan, [](auto&&...) { return true; });
  const auto vms = abbreviated_list(names);
  switch (plan.operation->phase) {
    case SitePhase::stopping:
      return notice::progress_site_stopping(vms);
    case SitePhase::sending:
      return notice::progress_site_sending(vms);
    case SitePhase::handed_over:
      return notice::progress_site_handed_over(plan.site);
    case SitePhase::resyncing:
      return notice::progress_site_resyncing(vms);
    case SitePhase::requesting:
      return notice::progress_site_requesting(plan.site);
    case SitePhase::activating:
      return notice::progress_site_activating(vms);
    case SitePhase::starting:
      break;
  }
  const auto booting = arrived_members(state, plan, RecoveryState::booting, state.time);
  if (booting.empty()) return notice::progress_site_starting(vms);
  const auto down = members_to_start(state, plan);
  if (down.empty()) return notice::progress_site_booting(vms);
  return notice::progress_site_starting_and_booting(abbreviated_list(down),
                                                    abbreviated_list(booting));
}

std::optional<Notice> on(ApplyContext& entry, const AdvancePlan& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (auto blocker = view_blocker(state)) return blocker;
  const auto found = state.sites.plans.find(body.plan);
  if (found == state.sites.plans.end()) return notice::plan_not_found(body.plan);
  PlanState& plan = found->second;
  const PlanStep step = next_step(state, body.plan, state.time);
  if (std::holds_alternative<std::monostate>(step)) return notice::plan_step_not_due(body.plan);
  if (const auto* phase = std::get_if<SitePhase>(&step)) {
    if (*phase == SitePhase::handed_over) hand_over(state, body.plan, plan);
    enter_phase(state, plan, *phase);
  } else if (const auto* end = std::get_if<EndSiteOperation>(&step)) {
    end_operation(state, body.plan, end->failure, end->cancelled);
  } else {
    serve_failback(state, body.plan);
  }
  update_gates(state, plan);
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> site_task_rejection(const ApplyContext& entry, const ReportSiteTask& body) {
  if (synced_member(entry.state, entry.sender) == nullptr) return notice::sender_not_synced();
  const PlanState* plan = plan_state(entry.state, body.plan);
  if (plan == nullptr) return notice::plan_not_found(body.plan);
  if (!is_task_current(entry, *plan, body)) return notice::plan_step_not_due(body.plan);
  return std::nullopt;
}

void end_site_task(ApplyContext& entry, const ReportSiteTask& body) {
  ClusterState& state = entry.state;
  PlanState& plan = state.sites.plans.at(body.plan);
  if (body.error) {
    plan.operation->errors[body.vm] = *body.error;
    return;
  }
  plan.operation->errors.erase(body.vm);
  if (body.kind == ReplicationTaskKind::final_delta) {
    plan.operation->sent[body.vm] = body.run;
    note_final_point(state, body.vm, body.final_point);
    return;
  }
  make_live(state, plan, body.vm);
  record_restored_devices(state, body.vm, entry.sender, body.devices);
  if (body.recovered) record_recovered_disks(state, body.vm, *body.recovered, plan.home);
  note_replaced_disks(state, body.vm);
  note_final_point(state, body.vm, body.final_point);
  VmState& vm = state.vms.at(body.vm);
  // A point without firmware files, such as that of a handover, leaves this site's own in place.
  if (!body.firmware.empty()) replace_firmware(state, vm, entry.sender, body.firmware);
  if (body.point) {
    const Duration age = std::max(date_of(state, state.time) - *body.point, Duration(0));
    record_site_event(state, notice::plan_vm_recovered(vm.name, age), body.vm);
  }
  update_gates(state, plan);
  demand_durable(state);
}

}  // namespace clusterd
