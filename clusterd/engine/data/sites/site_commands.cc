#include "clusterd/engine/data/sites/site_commands.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/data/offers/after_start.h"
#include "clusterd/engine/data/offers/point_guard.h"
#include "clusterd/engine/data/restore/restore_records.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/engine/data/sites/plan_records.h"
#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/notices/point_guard.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

constexpr Duration kPeerViewTimeout{10000};

bool is_claim(SiteOpKind kind) {
  return kind == SiteOpKind::failover || kind == SiteOpKind::resume;
}

bool has_member_with(const PlanState& plan, DiskRole role) {
  return std::ranges::any_of(plan.vms, [&](const auto& vm) { return vm.second.disks == role; });
}

// Returns whether the disks of a VM cannot be recovered, although that has been tried for all.
bool is_recovery_stuck(const PlanState& plan) {
  return plan.operation && plan.operation->phase == SitePhase::starting &&
         !plan.operation->errors.empty();
}

// Returns whether the command only follows what an earlier one has begun or completed.
bool is_repetition(const PlanState& plan, const SiteCommand& request) {
  const SiteOpKind kind = request.kind;
  if (kind == SiteOpKind::resume) {
    return plan.cleared && !(request.use_old_disks && has_member_with(plan, DiskRole::diverged));
  }
  if (kind == SiteOpKind::failover && !plan.cleared) return false;
  if (is_recovery_stuck(plan) && request.point != plan.operation->point) return false;
  if (plan.operation) return plan.operation->kind == kind;
  if (plan.last && plan.last->failure) return false;
  if (kind == SiteOpKind::reprotect) {
    return !plan.is_owner() && std::ranges::all_of(plan.vms, [](const auto& vm) {
      return is_replica(vm.second.disks) && vm.second.has_point;
    });
  }
  if (!plan.last) return false;
  if (plan.last->kind == kind) return plan.is_owner() == (kind != SiteOpKind::switchover);
  // Another operation may have completed the move, such as a resume after a cold start.
  const bool has_arrived = plan.cleared && std::ranges::all_of(plan.vms, [](const auto& vm) {
                             return vm.second.disks == DiskRole::live;
                           });
  if (kind == SiteOpKind::failback) return has_arrived && plan.home;
  return has_arrived && kind == SiteOpKind::failover && plan.last->kind == SiteOpKind::resume;
}

// P3: such a command makes this site prevail, but only the other site's answer clears it.
bool settles_dispute(const ClusterState& state, const SiteCommand& request) {
  return request.kind == SiteOpKind::resume && request.use_old_disks &&
         request.confirm_down.empty() && is_disputed(state, request.plan);
}

// V8: a handover may arrive just after the cancellation of its failback. Another one accepts it.
bool accepts_handover(const ClusterState& state, const SiteCommand& request) {
  return request.kind == SiteOpKind::failback && refuses_handover(state, request.plan);
}

// P5
std::optional<Notice> confirmation_blocker(const ClusterState& state, const std::string& site,
                                           const SiteCommandEntry& order) {
  const auto found = state.sites.peers.find(site);
  if (found == state.sites.peers.end()) return std::nullopt;
  const PeerState& peer = found->second;
  const bool contacted = peer.contacts != order.contacts || peer.last_contact > order.ordered;
  if (contacted || site_reachable(state, site) || state.time < peer.quiet_since + kSiteSilence) {
    return notice::site_confirmation_void(site);
  }
  return std::nullopt;
}

std::optional<Notice> claim_blocker(const PlanState& plan, const SiteCommand& request) {
  const std::string& name = request.plan;
  if (plan.cleared) {
    // The owner can repeat the recovery of the VMs that it has left out, also from another point.
    if (is_recovery_stuck(plan)) return std::nullopt;
    if (plan.operation) return notice::plan_busy(name, operation_name(plan.operation->kind));
    if (request.kind == SiteOpKind::resume) return std::nullopt;
    if (has_member_with(plan, DiskRole::replica) || has_member_with(plan, DiskRole::handed_over)) {
      return std::nullopt;
    }
    return notice::plan_owned_here(name);
  }
  if (!plan.is_owner()) {
    const bool old_disks = has_member_with(plan, DiskRole::diverged);
    const bool points =
        std::ranges::any_of(plan.vms, [](const auto& vm) { return vm.second.has_point; });
    if (request.kind == SiteOpKind::resume) {
      if (!request.use_old_disks || !old_disks)
        return notice::plan_owned_elsewhere(name, plan.site);
    } else if (!points) {
      return old_disks ? notice::plan_has_only_old_disks(name, plan.site)
                       : notice::plan_has_no_points(name);
    }
  }
  if (request.confirm_down == plan.site || (request.dry_run && request.confirm_down.empty())) {
    return std::nullopt;
  }
  return notice::site_down_unconfirmed(plan.site);
}

std::optional<Notice> reprotect_blocker(const ClusterState& state, const PlanState& plan,
                                        const SiteCommand& request) {
  const std::string& name = request.plan;
  if (plan.is_owner()) return notice::plan_owned_here(name);
  if (request.kind == SiteOpKind::failback && !plan.home) {
    return notice::plan_needs_home_site(name, plan.site);
  }
  if (!site_reachable(state, plan.site)) return notice::plan_peer_unreachable(plan.site);
  if (accepts_handover(state, request)) return std::nullopt;
  const PlanView* view = peer_view(state, name);
  if (view == nullptr || view->generation != plan.generation || !view->cleared || view->busy) {
    return notice::plan_peer_not_ready(name, plan.site);
  }
  if (!is_vacated(state, plan)) return notice::plan_vms_not_vacated(name);
  if (request.kind == SiteOpKind::failback) {
    // The owner would stop its VMs for a final delta that this site cannot receive.
    for (const auto& [id, member] : plan.vms) {
      if (auto blocker = replica_blocker(state, plan, id)) return blocker;
    }
  }
  auto lost = members_where(state, plan, [&](const VmId& id, const PlanMember& member) {
    return member.disks == DiskRole::diverged && is_live_at(view, id);
  });
  if (lost.empty() || request.overwrite || request.dry_run) return std::nullopt;
  return notice::plan_overwrite_unconfirmed(name, abbreviated_list(std::move(lost)));
}

std::optional<Notice> cancel_blocker(const ClusterState& state, const PlanState& plan,
                                     const std::string& name) {
  if (!plan.operation) return notice::plan_nothing_to_cancel(name);
  for (const auto& [id, member] : plan.vms) {
    if (member.disks != DiskRole::activating || plan.operation->errors.contains(id)) continue;
    if (!replica_blocker(state, plan, id)) return notice::plan_activation_irreversible(name);
  }
  return std::nullopt;
}

void claim_plan(ClusterState& state, PlanState& plan, const SiteCommand& request) {
  const std::string& name = request.plan;
  const bool repeats_recovery = plan.cleared && request.kind == SiteOpKind::failover;
  const bool arrives = !plan.is_owner();
  if (!plan.cleared) {
    const PlanView* view = peer_view(state, name);
    plan.cleared = !settles_dispute(state, request);
    plan.generation =
        next_own_generation(plan, view != nullptr ? view->generation : plan.generation);
    note_confirmation(state, plan, view);
    const auto& event = plan.cleared ? notice::plan_claimed : notice::plan_chosen;
    record_site_event(state, event(name, plan.generation.value, plan.site));
  }
  for (auto& [id, member] : plan.vms) {
    if (is_replica(member.disks) && (repeats_recovery || (arrives && member.has_point))) {
      member.disks = DiskRole::activating;
    } else if (member.disks == DiskRole::diverged && request.use_old_disks) {
      make_live(state, plan, id);
    }
  }
  // A recovery that a cold start has interrupted continues with the same point.
  const bool continues = plan.operation && !repeats_recovery && !request.point;
  const auto point = continues ? plan.operation->point : request.point;
  open_operation(state, name, request.kind, SitePhase::activating).point = point;
  if (arrives) arrive_at_site(state, name, plan.operation->id);
}

// D8: only disks of which the owner has a current copy are given up.
void begin_reprotect(ClusterState& state, PlanState& plan, const SiteCommand& request) {
  const PlanView* view = peer_view(state, request.plan);
  for (auto& [id, member] : plan.vms) {
    if (member.disks != DiskRole::diverged || !is_live_at(view, id)) continue;
    member = {{DiskRole::replica, false},
              ReplicaOrigin::reprotected,
              plan.generation,
              state.time,
              member.live_disks};
    const std::set<std::string> none;  // only the first point shows which disks are overwritten
    note_replaced_disks(state, id, &none);
  }
  open_operation(state, request.plan, request.kind, SitePhase::resyncing);
}

// Returns the task that the client follows. If the work is already done, that task ends at once.
TaskId repeat_operation(ClusterState& state, const PlanState& plan, const SiteCommand& request) {
  if (plan.operation && plan.operation->kind == request.kind) return plan.operation->task;
  const TaskId task = open_task(state, task_kind(request.kind), request.plan);
  report_result(state, task, TaskOutcome::succeeded,
                {notice::plan_operation_done(operation_name(request.kind), request.plan)});
  return task;
}

}  // namespace

std::optional<Notice> site_command_blocker(const ClusterState& state, const SiteCommand& request) {
  const std::string& name = request.plan;
  const PlanState* plan = plan_state(state, name);
  if (plan == nullptr) return notice::plan_not_found(name);
  // The VMs of a deleted plan may still wait for the other site.
  if (!state.config.recovery_plans.contains(name) && request.kind != SiteOpKind::resume) {
    return notice::plan_not_found(name);
  }
  if (auto blocker = view_blocker(state)) return blocker;
  if (request.kind == SiteOpKind::cancel) return cancel_blocker(state, *plan, name);
  if (is_repetition(*plan, request) || settles_dispute(state, request)) return std::nullopt;
  const auto declared = state.config.recovery_plans.find(name);
  if (request.point && declared != state.config.recovery_plans.end() &&
      !declared->second.storage_adapter.empty()) {
    return notice::plan_has_no_history(name);
  }
  if (is_claim(request.kind)) return claim_blocker(*plan, request);
  if (plan->operation) return notice::plan_busy(name, operation_name(plan->operation->kind));
  if (request.kind == SiteOpKind::switchover) return switchover_blocker(state, name);
  if (request.kind == SiteOpKind::takeover) return notice::plan_step_not_due(name);
  return reprotect_blocker(state, *plan, request);
}

const std::string* site_confirmed_down(const ClusterState& state, const SiteCommand& request) {
  const PlanState* plan = plan_state(state, request.plan);
  if (plan == nullptr || plan->cleared || settles_dispute(state, request)) return nullptr;
  return is_claim(request.kind) ? &plan->site : nullptr;
}

SiteCommandEntry order_of(const ClusterState& state, const SiteCommand& request, ClusterTime now) {
  SiteCommandEntry order{request, now};
  if (const PlanState* plan = plan_state(state, request.plan)) {
    const auto peer = state.sites.peers.find(plan->site);
    if (peer != state.sites.peers.end()) order.contacts = peer->second.contacts;
  }
  return order;
}

OrderDelay order_delay(const ClusterState& state, const SiteCommandEntry& order) {
  if (auto blocker = site_command_blocker(state, order.request)) {
    // The view of the other site may be about to arrive, as after a command that was run there.
    const bool passing =
        *blocker == notice::plan_peer_not_ready || *blocker == notice::plan_peer_lacks_replica ||
        *blocker == notice::plan_peer_unreachable || *blocker == notice::plan_vms_not_vacated ||
        *blocker == notice::plan_peer_guards_points;
    if (!passing) return {};
    return {order.ordered + kPeerViewTimeout, std::move(*blocker)};
  }
  const std::string* site = site_confirmed_down(state, order.request);
  const auto found = site != nullptr ? state.sites.peers.find(*site) : state.sites.peers.end();
  if (found == state.sites.peers.end()) return {};
  const PeerState& peer = found->second;
  if (peer.contacts != order.contacts || peer.last_contact > order.ordered) return {};
  // A node that has not reported silence by then has had contact after the order.
  const ClusterTime since = site_reachable(state, *site) ? order.ordered : peer.quiet_since;
  return {since + kSiteSilence, notice::progress_site_silence(*site, kSiteSilence)};
}

Notice cancel_operation(ClusterState& state, const std::string& name,
                        std::optional<Notice> reason) {
  PlanState& plan = state.sites.plans.at(name);
  for (auto& [id, member] : plan.vms) {
    if (member.disks == DiskRole::activating) member.disks = DiskRole::replica;
  }
  if (plan.operation->phase == SitePhase::handed_over) {
    reason = notice::plan_cancelled_late(plan.site);
  }
  if (!reason) reason = notice::plan_cancelled();
  const std::string kind = operation_name(plan.operation->kind);
  end_operation(state, name, reason, true);
  update_gates(state, plan);
  return notice::plan_operation_failed(kind, name, *reason);
}

std::optional<Notice> on(ApplyContext& entry, const SiteCommandEntry& body) {
  ClusterState& state = entry.state;
  SiteCommand request = body.request;
  request.dry_run = false;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (auto blocker = site_command_blocker(state, request)) return blocker;
  if (const std::string* site = site_confirmed_down(state, request)) {
    if (auto blocker = confirmation_blocker(state, *site, body)) return blocker;
  }
  PlanState& plan = state.sites.plans.at(request.plan);
  if (request.kind == SiteOpKind::cancel) {
    entry.note = cancel_operation(state, request.plan);
  } else if (is_repetition(plan, request)) {
    entry.task = repeat_operation(state, plan, request);
    return std::nullopt;
  } else if (is_claim(request.kind)) {
    claim_plan(state, plan, request);
  } else if (request.kind == SiteOpKind::switchover) {
    open_operation(state, request.plan, request.kind, SitePhase::stopping);
  } else if (accepts_handover(state, request)) {
    open_operation(state, request.plan, request.kind, SitePhase::requesting);
    update_plans(state);
  } else {
    begin_reprotect(state, plan, request);
  }
  if (plan.operation) entry.task = plan.operation->task;
  update_gates(state, plan);
  demand_durable(state);
  return std::nullopt;
}

}  // namespace clusterd
