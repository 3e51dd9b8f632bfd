#include "clusterd/engine/data/sites/plan_records.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/final_points.h"
#include "clusterd/engine/kernel/guest_recovery.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/tasks.h"
#include "clusterd/model/api/recovery_report.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/recovery.h"
#include "clusterd/notices/site_operations.h"

namespace clusterd {
namespace {

// Returns whether the guests that `operation` has brought here have answered, if there are any.
std::optional<Notice> describe_arrivals(const ClusterState& state, const std::string& name,
                                        const SiteOperation& operation) {
  if (operation.phase != SitePhase::starting) return std::nullopt;
  std::vector<NamedRecovery> vms;
  for (const auto& [id, member] : state.sites.plans.at(name).vms) {
    if (!has_arrived_with(member, operation)) continue;
    NamedRecovery& vm = vms.emplace_back();
    vm = {vm_name(state, id), member.guest.state_at(state.time)};
    if (member.guest.healthy) vm.healthy_after = *member.guest.healthy - member.moved_at;
  }
  if (vms.empty()) return std::nullopt;
  return notice::plan_recoveries(name, summarize_recoveries(std::move(vms)));
}

}  // namespace

bool has_arrived_with(const PlanMember& member, const SiteOperation& operation) {
  const GuestRecovery& guest = member.guest;
  if (guest.state == RecoveryState::unrecorded) return false;
  return guest.is_open() || guest.healthy.value_or(member.moved_at) >= operation.since;
}

bool is_answered(const PeerState& peer) {
  return peer.view && peer.view->answers == peer.question;
}

PlanGeneration next_own_generation(const PlanState& plan, PlanGeneration other) {
  const PlanGeneration next = std::max(plan.generation, other).next();
  return (next.value % 2 == 0) == plan.home ? next : next.next();
}

void note_confirmation(const ClusterState& state, PlanState& plan, const PlanView* view) {
  Confirmations& known = plan.confirmations;
  if (view != nullptr) {
    known = {std::max(known.at_home, view->confirmations.at_home),
             std::max(known.at_recovery_site, view->confirmations.at_recovery_site)};
  }
  // A time, unlike a counter, does not repeat after the cluster has returned to an older state.
  ClusterTime& own = plan.home ? known.at_home : known.at_recovery_site;
  own = std::min(std::max(state.time, own + Duration(1)), limits::kLatest);
}

bool is_only_copy(const PlanMember& member, const PlanVm* theirs) {
  if (!is_replica(member.disks) || !member.has_point) return false;
  if (theirs == nullptr) return true;
  return !theirs->has_point &&
         (theirs->disks == DiskRole::replica || theirs->disks == DiskRole::activating);
}

std::set<std::string> live_disks_of(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  const DomainFacts* domain = vm == state.vms.end() ? nullptr : effective_domain(state, vm->second);
  return domain == nullptr ? std::set<std::string>() : exclusive_disks(domain->devices);
}

TaskKind task_kind(SiteOpKind kind) {
  switch (kind) {
    case SiteOpKind::switchover:
      return TaskKind::switchover;
    case SiteOpKind::failover:
      return TaskKind::failover;
    case SiteOpKind::resume:
      return TaskKind::resume;
    case SiteOpKind::reprotect:
      return TaskKind::reprotect;
    case SiteOpKind::failback:
      return TaskKind::failback;
    case SiteOpKind::takeover:
    case SiteOpKind::cancel:
      break;
  }
  return TaskKind::takeover;
}

void record_site_event(ClusterState& state, Notice what, std::optional<VmId> vm) {
  record(state, EventKind::site, std::nullopt, vm, std::move(what));
}

SiteOperation& open_operation(ClusterState& state, const std::string& name, SiteOpKind kind,
                              SitePhase phase) {
  PlanState& plan = state.sites.plans.at(name);
  if (plan.operation) end_operation(state, name, notice::plan_superseded());
  record_site_event(state, notice::plan_operation_begun(operation_name(kind), name));
  const TaskId task = open_task(state, task_kind(kind), name);
  plan.operation = SiteOperation{task.entry, kind, phase, state.time, state.time};
  plan.operation->task = task;
  return *plan.operation;
}

void enter_phase(ClusterState& state, PlanState& plan, SitePhase phase) {
  plan.operation->phase = phase;
  plan.operation->phase_since = state.time;
}

void end_operation(ClusterState& state, const std::string& name, std::optional<Notice> failure,
                   bool cancelled) {
  PlanState& plan = state.sites.plans.at(name);
  const SiteOperation ended = *std::exchange(plan.operation, std::nullopt);
  const std::string kind = operation_name(ended.kind);
  const Notice result = failure ? notice::plan_operation_failed(kind, name, *failure)
                                : notice::plan_operation_done(kind, name);
  std::vector<Notice> notices{result};
  if (auto arrivals = describe_arrivals(state, name, ended)) {
    notices.push_back(std::move(*arrivals));
  }
  for (const Notice& line : notices) record_site_event(state, line);
  const TaskOutcome unfinished = cancelled ? TaskOutcome::cancelled : TaskOutcome::failed;
  report_result(state, ended.task, failure ? unfinished : TaskOutcome::succeeded, notices);
  if (failure && ended.request) plan.refused = ended.request;
  plan.last = EndedSiteOperation{ended.id, ended.kind, ended.since, state.time, std::move(failure)};
}

void make_live(ClusterState& state, PlanState& plan, const VmId& id) {
  PlanMember& member = plan.vms.at(id);
  member.disks = DiskRole::live;
  member.has_point = false;
  member.live_disks.clear();
  member.disks_changed = {};
  const auto found = state.vms.find(id);
  if (found == state.vms.end()) return;
  VmState& vm = found->second;
  vm.guest_off = false;
  vm.restart_requested = false;
  vm.failures = FailureRecord{};
  forget_changes(state, id);  // they lack the writes of the receiving node (V6)
  await_arrived_guest(state, plan, id);
}

}  // namespace clusterd
