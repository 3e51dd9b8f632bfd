#include "clusterd/engine/admin/commands/request_outcome.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/overloaded.h"
#include "clusterd/engine/admin/commands/node_work.h"
#include "clusterd/engine/data/backup/job_commands.h"
#include "clusterd/engine/data/plan_tests/site_tests.h"
#include "clusterd/engine/data/restore/restore_status.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/resources/holders.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd {
namespace {

ControlReply done_reply(Notice what) {
  return {ReplyCode::done, {std::move(what)}};
}
ControlReply failure_reply(Notice what) {
  return {ReplyCode::rejected, {std::move(what)}};
}

bool is_first_check(const ClusterState& state, LogIndex& checked) {
  return std::exchange(checked, state.position.index) != state.position.index;
}

// Returns the node on which the VM is known to be active now.
std::optional<std::string> active_node_name(const ClusterState& state, const VmState& vm) {
  const auto host = active_on(vm);
  if (!host || !is_reporting(state, *host)) return std::nullopt;
  return node_name(state, host->node);
}

// Returns a notice if the VM was last active on a node that no longer reports it.
std::optional<Notice> unconfirmed_notice(const ClusterState& state, const VmState& vm) {
  const auto host = active_on(vm);
  if (!host || is_reporting(state, *host)) return std::nullopt;
  return notice::vm_state_unconfirmed(vm.name, node_name(state, host->node));
}

// A VM without holders may still run on a node that has not reported since it was declared.
bool is_known_stopped(const ClusterState& state, const VmState& vm) {
  return vm.holders.empty() && !vm.operation && std::ranges::none_of(vm.awaiting, [&](NodeId node) {
           return may_run_unreported_vms(state, node);
         });
}

// A client does not wait for a command that the disarmed cluster will not carry out (R28).
std::optional<ControlReply> disarmed_reply(const ClusterState& state, const VmState& vm) {
  if (state.is_armed() || vm.operation) return std::nullopt;
  return failure_reply(notice::reply_deferred(vm.name, disarm_notice(state)));
}

// Returns a failure if no node can start the VM.
std::optional<ControlReply> failed_start_reply(const ClusterState& state, const VmId& id,
                                               ClusterTime now, LogIndex& checked) {
  const VmState& vm = state.vms.at(id);
  const auto blocked = report_start_blocked(state, vm, now);
  if (!blocked || class_of(blocked->cause.error) == StartErrorClass::transient) return std::nullopt;
  if (!is_first_check(state, checked)) return std::nullopt;
  const VmPlan plan = plan_vms(state, now);
  const auto planned = std::ranges::find(plan.placements, id, &Placement::vm);
  const Placement* placement = planned == plan.placements.end() ? nullptr : &*planned;
  if (!starts_exhausted(state, vm, placement, now)) return std::nullopt;
  return failure_reply(notice::reply_start_failed(vm.name, describe(*blocked, vm.name, true)));
}

std::optional<ControlReply> start_reply(const ClusterState& state, const VmId& id, ClusterTime now,
                                        LogIndex& checked) {
  const VmState& vm = state.vms.at(id);
  const auto host = active_on(vm);
  if (host && is_reporting(state, *host) && !vm.operation && !vm.restart_requested &&
      vm.holders.at(*host).state == DomainState::running) {
    return done_reply(notice::reply_vm_running(vm.name, node_name(state, host->node)));
  }
  if (vm.failures.given_up) {
    return failure_reply(notice::reply_vm_failed(vm.name, vm.failures.reason));
  }
  if (auto failed = failed_start_reply(state, id, now, checked)) return failed;
  if (!should_run(vm)) return failure_reply(notice::reply_start_superseded(vm.name));
  if (!vm.operation && !is_restore_active(state, id)) {
    if (const auto partial = restore_blocker(state, id, vm)) {
      return failure_reply(notice::reply_start_failed(vm.name, *partial));
    }
  }
  return disarmed_reply(state, vm);
}

std::optional<ControlReply> migrate_reply(const ClusterState& state, const WaitForVm& wait,
                                          ClusterTime now, LogIndex& checked) {
  const VmState& vm = state.vms.at(wait.vm);
  if (vm.operation) return std::nullopt;
  const auto node = active_node_name(state, vm);
  if (vm.migration.problem) {
    return failure_reply(notice::reply_migration_failed(vm.name, node, vm.migration.problem));
  }
  if (!vm.migration.requested) {
    if (auto unconfirmed = unconfirmed_notice(state, vm)) return failure_reply(*unconfirmed);
    if (!node) return failure_reply(notice::reply_vm_not_running(vm.name));
    const bool arrived = !wait.to || wait.to == active_on(vm)->node;
    return (arrived ? done_reply : failure_reply)(notice::reply_vm_running(vm.name, node));
  }
  if (!should_run(vm)) return failure_reply(notice::reply_migration_superseded(vm.name));
  if (!is_first_check(state, checked)) return std::nullopt;
  for (const Relocation& relocation : plan_relocations(state, now).relocations) {
    const auto* none = std::get_if<NoCandidate>(&relocation.result);
    if (relocation.vm != wait.vm || none == nullptr) continue;
    return failure_reply(notice::reply_migration_deferred(vm.name, describe(state, *none)));
  }
  return disarmed_reply(state, vm);
}

std::optional<ControlReply> vm_reply(const ClusterState& state, const WaitForVm& wait,
                                     ClusterTime now, LogIndex& checked) {
  using enum VmCommandKind;
  const auto found = state.vms.find(wait.vm);
  if (found == state.vms.end()) return done_reply(notice::reply_vm_deleted());
  const VmState& vm = found->second;
  const bool idle = vm.holders.empty() && !vm.operation;
  // A held VM may be running outside the cluster (R30), where it cannot be stopped. The stop
  // command is still recorded, and applies after `vm release`.
  if (vm.hold && (wait.kind == start || wait.kind == restart || wait.kind == migrate ||
                  (is_stop(wait.kind) && idle))) {
    return failure_reply(notice::vm_held(vm.name, hold_reason(state, vm)));
  }
  if ((is_stop(wait.kind) || wait.kind == restart) && vm.stops_failed > 0) {
    return failure_reply(notice::reply_stop_failed(vm.name, vm.failures.reason));
  }
  switch (wait.kind) {
    case start:
    case restart:
      return start_reply(state, wait.vm, now, checked);
    case stop:
    case force_stop:
      if (desired(vm) != DesiredState::stopped) {
        return failure_reply(notice::reply_stop_superseded(vm.name));
      }
      if (!is_known_stopped(state, vm)) return disarmed_reply(state, vm);
      return done_reply(notice::reply_vm_stopped(vm.name));
    case migrate:
      return migrate_reply(state, wait, now, checked);
    case migrate_cancel:
      if (vm.operation && vm.operation->kind == VmOpKind::migrate_finish) {
        return failure_reply(
            notice::reply_cancel_too_late(vm.name, node_name(state, vm.operation->executor.node)));
      }
      if (vm.operation && is_migration(vm.operation->kind)) return std::nullopt;
      return done_reply(notice::reply_migration_cancelled(vm.name, active_node_name(state, vm)));
    case manage:
    case unmanage:
    case accept_storage:
      return ControlReply{};
    case release:
      return done_reply(notice::reply_vm_released(vm.name));
  }
  return std::nullopt;
}

// Returns what delays the command, or nullopt. The wait continues, because the cause may be brief.
std::optional<Notice> vm_progress(const ClusterState& state, const VmState& vm, ClusterTime now) {
  for (const auto& [host, observed] : vm.holders) {
    if (state.view.daemon_down.contains(host.node)) {
      return notice::progress_daemon_down(vm.name, node_name(state, host.node));
    }
    if (state.nodes.at(host.node).facts.no_quorum) {
      return notice::progress_no_quorum(vm.name, node_name(state, host.node));
    }
  }
  if (auto unconfirmed = unconfirmed_notice(state, vm)) return unconfirmed;
  if (const auto node = absent_possible_host(state, vm)) {
    return notice::vm_state_unconfirmed(vm.name, node_name(state, *node));
  }
  const auto blocked = report_start_blocked(state, vm, now);
  if (!blocked) return std::nullopt;
  return notice::progress_start_failing(vm.name, describe(blocked->cause.error, {}));
}

WaitOutcome shutdown_outcome(const ClusterState& state) {
  if (!state.shut_down) return failure_reply(notice::reply_shutdown_superseded());
  std::vector<std::string> stopping;
  std::vector<Notice> unmanaged;
  for (const auto& [id, vm] : state.vms) {
    if (desired(vm) == DesiredState::unmanaged && active_on(vm)) {
      unmanaged.push_back(notice::reply_domain_on_node(vm.name, std::nullopt));
    }
    if (desired(vm) != DesiredState::stopped || is_known_stopped(state, vm)) continue;
    if (vm.stops_failed > 0) {
      return failure_reply(notice::reply_stop_failed(vm.name, vm.failures.reason));
    }
    stopping.push_back(vm.name);
  }
  for (const Undeclared& found : undeclared_domains(state)) {
    unmanaged.push_back(
        notice::reply_domain_on_node(found.domain.name, node_name(state, found.node)));
  }
  const PendingReleases releases = pending_releases(state, std::nullopt);
  if (stopping.empty() && releases.failure) return failure_reply(*releases.failure);
  if (stopping.empty()) stopping = releases.stopping;
  if (stopping.empty()) {
    return done_reply(unmanaged.empty() ? notice::reply_shutdown_done()
                                        : notice::reply_shutdown_partial(unmanaged));
  }
  if (auto disarmed = disarm_notice(state)) return failure_reply(std::move(*disarmed));
  return StillWaiting{notice::progress_shutdown(stopping)};
}

WaitOutcome checks_outcome(const ClusterState& state) {
  std::vector<std::string> checking;
  for (const auto& [id, node] : state.nodes) {
    if (synced_member(state, id) != nullptr && node.checks.completed != node.checks.requested) {
      checking.push_back(node.name);
    }
  }
  if (checking.empty()) return ControlReply{};
  return StillWaiting{notice::progress_resource_checks(checking)};
}

// The wait ends when no remaining VM can leave. It still succeeds if they stay for a reason of
// their own, such as `migration: never`. It fails if no node can take one, or for unplanned_vms().
WaitOutcome drain_outcome(const ClusterState& state, NodeId node, ClusterTime now) {
  const std::string name = node_name(state, node);
  if (!state.nodes.at(node).maintenance) return failure_reply(notice::reply_drain_superseded(name));
  std::vector<std::string> leaving;
  std::vector<Notice> remaining;
  bool blocked = false;
  std::optional<Notice> failing;
  std::set<VmId> planned;
  for (const auto& [id, vm] : state.vms.in(VmSet::busy)) {
    // A VM that has left the node is still in transit until it runs elsewhere.
    const auto on_node = [&](const auto& holder) { return holder.first.node == node; };
    const bool here = std::ranges::any_of(vm.holders, on_node) ||
                      (vm.last_host && vm.last_host->node == node && !active_on(vm));
    if (!here) continue;
    leaving.push_back(vm.name);
    planned.insert(id);
  }
  std::vector<Relocation> relocations = plan_relocations(state, now).relocations;
  const auto lacks_target = [](const Relocation& one) {
    return std::holds_alternative<NoCandidate>(one.result);
  };
  // Only the full plan, which costs more, shows whether room is being made.
  if (std::ranges::any_of(relocations, lacks_target))
    relocations = plan_vms(state, now).relocations;
  for (const Relocation& relocation : relocations) {
    if (relocation.from.node != node) continue;
    planned.insert(relocation.vm);
    const std::string& vm = state.vms.at(relocation.vm).name;
    if (const auto* none = std::get_if<NoCandidate>(&relocation.result)) {
      blocked = blocked || !none->excluded.empty();
      remaining.push_back(notice::remains_no_target(vm, describe(state, *none)));
    } else {
      leaving.push_back(vm);
      if (const auto& problem = state.vms.at(relocation.vm).migration.problem) {
        failing = notice::remains_no_target(vm, notice::relocation_backoff(problem));
      }
    }
  }
  for (Notice& vm : unplanned_vms(state, node, planned)) {
    blocked = true;
    remaining.push_back(std::move(vm));
  }
  const PendingReleases releases = pending_releases(state, node);
  if (releases.failure) return failure_reply(*releases.failure);
  // Resources stop when the last VM has left, so they matter only if no VM remains.
  if (leaving.empty() && remaining.empty()) leaving = releases.stopping;
  if (!leaving.empty()) {
    if (auto disarmed = disarm_notice(state)) return failure_reply(std::move(*disarmed));
    const Notice progress = notice::progress_drain(name, leaving);
    return StillWaiting{failing ? notice::progress_drain_failing(progress, *failing) : progress};
  }
  if (const auto unconfirmed = unconfirmed_vms(state, node); !blocked && !unconfirmed.empty()) {
    return failure_reply(notice::reply_drain_partial(name, unconfirmed));
  }
  const NodeWork work = work_on(state, node);
  if (!work.ending.empty()) return StillWaiting{notice::progress_drain_work(name, work.ending)};
  remaining.insert(remaining.end(), work.kept.begin(), work.kept.end());
  blocked = blocked || !work.kept.empty();
  if (remaining.empty()) return done_reply(notice::reply_drain_done(name));
  return (blocked ? failure_reply : done_reply)(notice::reply_drain_partial(name, remaining));
}

WaitOutcome restore_outcome(const ClusterState& state, const VmId& id, ClusterTime now) {
  if (auto reply = restore_reply(state, id)) return std::move(*reply);
  const VmState& vm = state.vms.at(id);
  const auto& jobs = state.backups.jobs;
  const auto job = vm.operation ? jobs.find(vm.operation->id) : jobs.end();
  if (job == jobs.end() || !job->second.run || job->second.run->progress.total == 0) {
    return StillWaiting{notice::progress_restore(vm.name, restore_progress(state, id, now))};
  }
  return StillWaiting{job_progress(state, job->first)};
}

// The operation may have ended long ago, if the command only repeats it. Its success implies that
// the VMs run, so it is not reported while the node of one of them is lost.
WaitOutcome plan_outcome(const ClusterState& state, const WaitForPlan& wait) {
  std::optional<ControlReply> reply = ControlReply{};
  if (wait.operation) reply = operation_reply(state, wait.plan, *wait.operation);
  if (!reply) return StillWaiting{operation_progress(state, wait.plan)};
  const PlanState* plan = plan_state(state, wait.plan);
  if (reply->code != ReplyCode::done || plan == nullptr) return *reply;
  for (const auto& [id, member] : plan->vms) {
    if (!state.vms.contains(id)) continue;
    if (auto unconfirmed = unconfirmed_notice(state, state.vms.at(id))) {
      return ControlReply{ReplyCode::unknown, {std::move(*unconfirmed)}};
    }
  }
  return *reply;
}

}  // namespace

WaitOutcome evaluate_wait(const ClusterState& state, const WaitCondition& condition,
                          ClusterTime now, LogIndex& checked) {
  return std::visit(
      overloaded{[](const WaitForCommit&) -> WaitOutcome { return ControlReply{}; },
                 [&](const WaitForVm& wait) -> WaitOutcome {
                   if (auto reply = vm_reply(state, wait, now, checked)) return std::move(*reply);
                   return StillWaiting{vm_progress(state, state.vms.at(wait.vm), now)};
                 },
                 [&](const WaitForDrain& wait) -> WaitOutcome {
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   return drain_outcome(state, wait.node, now);
                 },
                 [&](const WaitForRestore& wait) -> WaitOutcome {
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   return restore_outcome(state, wait.vm, now);
                 },
                 [&](const WaitForJob& wait) -> WaitOutcome {
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   if (auto reply = job_reply(state, wait.job, wait.until_end)) return *reply;
                   return StillWaiting{job_progress(state, wait.job)};
                 },
                 [&](const WaitForSiteTest& wait) -> WaitOutcome {
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   auto reply = site_test_reply(state, wait.plan, wait.test, wait.end);
                   if (auto* last = std::get_if<ControlReply>(&reply)) return std::move(*last);
                   return StillWaiting{std::get<Notice>(std::move(reply))};
                 },
                 [&](const WaitForPlan& wait) -> WaitOutcome {
                   if (!wait.until_end) return ControlReply{};
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   return plan_outcome(state, wait);
                 },
                 [&](const WaitForChecks&) { return checks_outcome(state); },
                 [&](const WaitForShutdown&) -> WaitOutcome {
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   return shutdown_outcome(state);
                 }},
      condition);
}

std::vector<Notice> unplanned_vms(const ClusterState& state, NodeId node,
                                  const std::set<VmId>& planned) {
  std::vector<Notice> vms;
  for (const auto& [id, vm] : state.vms.on(node)) {
    const auto host = active_on(vm);
    if (!host || host->node != node || planned.contains(id)) continue;
    vms.push_back(vm.tombstone                             ? notice::remains_deleted(vm.name)
                  : desired(vm) == DesiredState::unmanaged ? notice::remains_unmanaged(vm.name)
                  : desired(vm) == DesiredState::stopped   ? notice::remains_stopping(vm.name)
                                                         : notice::remains_not_migratable(vm.name));
  }
  for (const auto& [id, domain] : state.nodes.at(node).facts.undeclared) {
    vms.push_back(notice::remains_undeclared(domain.name));
  }
  return vms;
}

std::vector<Notice> unconfirmed_vms(const ClusterState& state, NodeId node) {
  std::vector<Notice> vms;
  if (synced_member(state, node) != nullptr) return vms;
  for (const auto& [id, vm] : state.vms) {
    const auto on_node = [&](const auto& holder) { return holder.first.node == node; };
    if (std::ranges::any_of(vm.holders, on_node) ||
        (vm.awaiting.contains(node) && may_run_unreported_vms(state, node))) {
      vms.push_back(notice::remains_unconfirmed(vm.name));
    }
  }
  return vms;
}

}  // namespace clusterd
