#include "clusterd/engine/admin/commands/request_outcome.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/overloaded.h"
#include "clusterd/engine/admin/tasks/vm_command_tasks.h"
#include "clusterd/engine/data/restore/restore_status.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/placement/migration/migration_tasks.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/run_failures.h"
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

// Returns a failure if no node can start the VM. Sets `plan` if it is needed and not yet known.
std::optional<ControlReply> failed_start_reply(const ClusterState& state, const VmId& id,
                                               ClusterTime now, LogIndex& checked,
                                               std::optional<VmPlan>& plan) {
  const VmState& vm = state.vms.at(id);
  const auto blocked = report_start_blocked(state, vm, now);
  if (!blocked || class_of(blocked->cause.error) == StartErrorClass::transient) return std::nullopt;
  if (!is_first_check(state, checked)) return std::nullopt;
  if (!plan) plan = plan_vms(state, now);
  const auto planned = std::ranges::find(plan->placements, id, &Placement::vm);
  const Placement* placement = planned == plan->placements.end() ? nullptr : &*planned;
  if (!starts_exhausted(state, vm, placement, now)) return std::nullopt;
  return failure_reply(notice::reply_start_failed(vm.name, describe(*blocked, vm.name, true)));
}

std::optional<ControlReply> start_reply(const ClusterState& state, const VmId& id, ClusterTime now,
                                        LogIndex& checked, std::optional<VmPlan>& plan) {
  const VmState& vm = state.vms.at(id);
  const auto host = active_on(vm);
  if (host && is_reporting(state, *host) && !vm.operation && !vm.restart_requested &&
      vm.holders.at(*host).state == DomainState::running) {
    return done_reply(notice::reply_vm_running(vm.name, node_name(state, host->node)));
  }
  if (vm.failures.given_up) {
    return failure_reply(notice::reply_vm_failed(vm.name, vm.failures.reason));
  }
  if (auto failed = failed_start_reply(state, id, now, checked, plan)) return failed;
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
                                     ClusterTime now, LogIndex& checked,
                                     std::optional<VmPlan>& plan) {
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
      return start_reply(state, wait.vm, now, checked, plan);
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
    case reset_health:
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
  const RemainingStorage releases = vm_storage().remaining_on(state, std::nullopt);
  if (stopping.empty() && releases.failure) return failure_reply(*releases.failure);
  if (stopping.empty()) stopping = releases.stopping;
  if (stopping.empty()) {
    return done_reply(unmanaged.empty() ? notice::reply_shutdown_done()
                                        : notice::reply_shutdown_partial(unmanaged));
  }
  if (auto disarmed = disarm_notice(state)) return failure_reply(std::move(*disarmed));
  return StillWaiting{notice::progress_shutdown(stopping)};
}

WaitOutcome checks_outcome(const ClusterState& state, const WaitForChecks& wait) {
  constexpr std::size_t kMaxAwaitedValidations = 150;  // they take about six seconds
  const bool awaits_xml = wait.validations && state.vms.size() <= kMaxAwaitedValidations;
  std::vector<std::string> checking;
  for (const auto& [id, node] : state.nodes) {
    const NodeChecks& checks = node.checks;
    const bool is_done =
        checks.completed == checks.requested && !(awaits_xml && checks.revalidating) &&
        (state.config.repositories.empty() || checks.repositories_completed == checks.requested);
    if (synced_member(state, id) != nullptr && !is_done) checking.push_back(node.name);
  }
  if (!checking.empty()) return StillWaiting{notice::progress_resource_checks(checking)};
  if (!wait.validations || awaits_xml) return ControlReply{};
  return ControlReply{ReplyCode::done, {notice::validations_continue()}};
}

}  // namespace

WaitOutcome evaluate_wait(const ClusterState& state, const WaitCondition& condition,
                          ClusterTime now, LogIndex& checked) {
  return std::visit(
      overloaded{[](const WaitForCommit&) -> WaitOutcome { return ControlReply{}; },
                 [&](const WaitForVm& wait) -> WaitOutcome {
                   std::optional<VmPlan> plan;
                   if (auto reply = vm_reply(state, wait, now, checked, plan))
                     return std::move(*reply);
                   return StillWaiting{vm_progress(state, state.vms.at(wait.vm), now)};
                 },
                 [&](const WaitForDrain& wait) -> WaitOutcome {
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   auto outcome = drain_outcome(state, wait.node, now);
                   if (auto* progress = std::get_if<Notice>(&outcome))
                     return StillWaiting{*progress};
                   return std::get<ControlReply>(std::move(outcome));
                 },
                 [&](const WaitForTask& wait) -> WaitOutcome {
                   if (!wait.task) return ControlReply{};
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   if (auto reply = task_reply(state, *wait.task, wait.goal)) return *reply;
                   return StillWaiting{task_progress(state, *wait.task, now)};
                 },
                 [&](const WaitForChecks& wait) { return checks_outcome(state, wait); },
                 [&](const WaitForShutdown&) -> WaitOutcome {
                   if (!is_first_check(state, checked)) return StillWaiting{};
                   return shutdown_outcome(state);
                 }},
      condition);
}

std::vector<EndTask> plan_command_results(const ClusterState& state, ClusterTime now) {
  std::vector<EndTask> ends;
  std::optional<VmPlan> plan;
  for (const auto& [id, task] : state.tasks.open) {
    // `apply` ends a move by restart once the VM runs. Only a plan shows that it cannot start.
    if (awaits_moved_start(task) && !start_blocker(state)) {
      LogIndex unplanned;
      auto failure = start_reply(state, *task.vm, now, unplanned, plan);
      if (failure && failure->code != ReplyCode::done) {
        ends.push_back({id, task_result_of(std::move(*failure))});
      }
    }
    const auto command = followed_command(task.kind);
    if (!command || !task.vm || view_blocker(state)) continue;
    LogIndex unchecked;
    if (auto reply = vm_reply(state, {*task.vm, *command, std::nullopt}, now, unchecked, plan)) {
      ends.push_back({id, task_result_of(std::move(*reply))});
    }
  }
  return ends;
}

}  // namespace clusterd
