#include "clusterd/engine/placement/migration/drain.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/placement/secondaries/plan_secondaries.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/engine/vm/storage/vm_storage.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/scheduler.h"
#include "clusterd/notices/tasks.h"

namespace clusterd {
namespace {

ControlReply drain_reply(bool done, Notice what) {
  return {done ? ReplyCode::done : ReplyCode::rejected, {std::move(what)}};
}

// The notice is kept in the cluster state. `clusterctl get vms` shows the other VMs.
Notice remaining_vms_notice(const std::string& node, std::vector<Notice> remaining) {
  constexpr std::size_t kListed = 20;
  if (remaining.size() > kListed) {
    const std::size_t others = remaining.size() - kListed;
    remaining.resize(kListed);
    remaining.push_back(notice::task_more_remain(others));
  }
  return notice::reply_drain_partial(node, remaining);
}

// Returns whether a VM without a target makes the drain fail. As in the forecast, only
// `migration: never` does not. A shutdown also gives up on VMs for other reasons of their own.
bool fails_drain(const ClusterState& state, const Relocation& relocation, const NoCandidate& none) {
  if (state.vms.at(relocation.vm).migration.abandoned) return true;
  const bool lacks_node = std::ranges::any_of(
      none.excluded, [](const Exclusion& one) { return one.kind != ExclusionKind::migration; });
  if (lacks_node) return true;
  return none.reason != notice::relocation_forbidden() &&
         !is_shutting_down(state.nodes.at(relocation.from.node));
}

// Returns the failure if two retries have failed too. A target is tried again only after all others
// have failed, and the back-off before the retries rides out a short job of another program.
std::optional<Notice> lasting_failure(const ClusterState& state, const VmState& vm) {
  const MigrationState& migration = vm.migration;
  if (migration.abandoned) return notice::migration_abandoned(migration.problem);
  const std::vector<NodeId>& targets = migration.failed_targets;
  if (targets.empty() || migration.failed < targets.size() + 2) return std::nullopt;
  std::set<std::string> names;
  for (const NodeId node : targets) names.insert(node_name(state, node));
  return notice::migration_keeps_failing(migration.failed, names, migration.problem);
}

// Returns why the drain does not wait for the next attempt of a relocation that has a target.
std::optional<Notice> abandoned_relocation(const ClusterState& state, const Relocation& relocation,
                                           ClusterTime now) {
  const VmState& vm = state.vms.at(relocation.vm);
  const auto* waits = std::get_if<Waits>(&relocation.result);
  const bool backs_off = waits != nullptr && relocation.live && vm.migration.next > now &&
                         std::ranges::count(vm.migration.failed_targets, waits->node) != 0;
  return backs_off ? lasting_failure(state, vm) : std::nullopt;
}

std::vector<Relocation> planned_relocations(const ClusterState& state, ClusterTime now) {
  std::vector<Relocation> relocations = plan_relocations(state, now).relocations;
  const auto lacks_target = [](const Relocation& one) {
    return std::holds_alternative<NoCandidate>(one.result);
  };
  // Only the full plan, which costs more, shows whether room is being made, or is kept for a start.
  if (std::ranges::any_of(relocations, lacks_target) ||
      (!relocations.empty() && !state.vms.in(VmSet::unconverged).empty())) {
    return plan_vms(state, now).relocations;
  }
  return relocations;
}

std::optional<TaskObservation> observe_drain(const ClusterState& state, const Task& task) {
  const NodeId node = *task.status->node;
  if (task.result || !state.nodes.contains(node)) return std::nullopt;
  std::uint64_t remaining = 0;
  for (const auto& [id, vm] : state.vms.on(node)) {
    const auto here = [&](const auto& holder) { return holder.first.node == node; };
    if (std::ranges::any_of(vm.holders, here)) ++remaining;
  }
  const std::uint64_t total = std::max(task.status->total, remaining);
  return TaskObservation{{TaskActivity::running, {}, node, total - remaining, total},
                         kLongTaskLimit};
}

// A technician may already be waiting for the node, so only an operator undrains it.
std::optional<Notice> cancel_drain(ClusterState& state, const Task& task, CancelCause cause) {
  if (cause == CancelCause::command) {
    end_maintenance(state, *task.status->node);
  } else {
    report_result(state, task.id, TaskOutcome::failed,
                  {notice::reply_drain_timed_out(task.subject)});
  }
  return std::nullopt;
}

Notice describe_drain(const ClusterState& state, const Task& task, ClusterTime now) {
  auto outcome = drain_outcome(state, *task.status->node, now);
  if (auto* progress = std::get_if<Notice>(&outcome)) return std::move(*progress);
  return std::get<ControlReply>(outcome).notices.front();
}

// The command succeeds if VMs stay as they should, but the task must not: the node is not empty.
TaskResult drain_result(const ClusterState& state, NodeId node, ControlReply reply) {
  TaskResult result = task_result_of(std::move(reply));
  if (result.outcome != TaskOutcome::succeeded) return result;
  if (result.notices.front() != notice::reply_drain_done) result.outcome = TaskOutcome::incomplete;
  const auto stay = shutdown_drain_blocker(state, node);
  if (!stay || result.outcome == TaskOutcome::succeeded) return result;
  std::vector<Notice> remaining;
  for (const auto& [id, vm] : state.vms.on(node)) {
    const auto here = [&](const auto& holder) { return holder.first.node == node; };
    if (!std::ranges::any_of(vm.holders, here)) continue;
    remaining.push_back(notice::remains_no_target(vm.name, *stay));
  }
  // An EndTask may carry only one notice (codec/validate.cc).
  if (!remaining.empty()) {
    result.notices.front() = remaining_vms_notice(node_name(state, node), std::move(remaining));
  }
  return result;
}

}  // namespace

const TaskType kDrainTask{observe_drain, cancel_drain, describe_drain, nullptr, true};

void open_drain_task(ClusterState& state, NodeId node) {
  const TaskId id = open_task(state, TaskKind::drain, node_name(state, node));
  state.tasks.open.at(id).status = {.node = node};
}

void reopen_drain_task(ClusterState& state, NodeId node) {
  constexpr std::uint32_t kRepeatedDrainLevel = 4;
  const bool is_open = std::ranges::any_of(state.tasks.open, [&](const auto& one) {
    return one.second.kind == TaskKind::drain && one.second.status->node == node;
  });
  if (!is_open && state.feature_level >= kRepeatedDrainLevel) open_drain_task(state, node);
}

NodeWork work_on(const ClusterState& state, NodeId node) {
  NodeWork work;
  for (const auto& [id, task] : state.tasks.open) {
    const bool concerns_vms = task.kind == TaskKind::drain || task.kind == TaskKind::migration;
    if (concerns_vms || !task.status || task.status->node != node) continue;
    if (task.status->activity == TaskActivity::kept) {
      work.kept.push_back(notice::remains_test_copies(task.subject));
    } else {
      work.ending.push_back(task_notice(notice::drain_work_task, task));
    }
  }
  return work;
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

std::variant<Notice, ControlReply> drain_outcome(const ClusterState& state, NodeId node,
                                                 ClusterTime now) {
  const std::string name = node_name(state, node);
  if (!state.nodes.at(node).maintenance)
    return drain_reply(false, notice::reply_drain_superseded(name));
  if (const auto stay = shutdown_drain_blocker(state, node)) {
    return drain_reply(true, is_fully_drained(state, node)
                                 ? notice::reply_drain_done(name)
                                 : notice::reply_drain_skipped(name, *stay));
  }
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
  for (const Relocation& relocation : planned_relocations(state, now)) {
    if (relocation.from.node != node) continue;
    planned.insert(relocation.vm);
    const std::string& vm = state.vms.at(relocation.vm).name;
    const auto* none = std::get_if<NoCandidate>(&relocation.result);
    if (none != nullptr && !vm_storage().is_gaining_a_node(state, state.vms.at(relocation.vm)) &&
        !awaits_secondary(state, relocation, now)) {
      blocked = blocked || fails_drain(state, relocation, *none);
      remaining.push_back(notice::remains_no_target(vm, describe(state, *none)));
    } else if (const auto failure = abandoned_relocation(state, relocation, now)) {
      blocked = true;
      remaining.push_back(notice::remains_no_target(vm, *failure));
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
  const RemainingStorage storage = vm_storage().remaining_on(state, node);
  if (storage.failure) return drain_reply(false, *storage.failure);
  // Resources stop when the last VM has left, so they matter only if no VM remains.
  if (leaving.empty() && remaining.empty()) leaving = storage.stopping;
  if (!leaving.empty()) {
    if (auto disarmed = disarm_notice(state)) return drain_reply(false, std::move(*disarmed));
    const Notice progress = notice::progress_drain(name, leaving);
    return failing ? notice::progress_drain_failing(progress, *failing) : progress;
  }
  if (const auto unconfirmed = unconfirmed_vms(state, node); !blocked && !unconfirmed.empty()) {
    return drain_reply(false, notice::reply_drain_partial(name, unconfirmed));
  }
  const NodeWork work = work_on(state, node);
  if (!work.ending.empty()) return notice::progress_drain_work(name, work.ending);
  remaining.insert(remaining.end(), work.kept.begin(), work.kept.end());
  blocked = blocked || !work.kept.empty();
  if (!blocked && !storage.needed.empty()) return drain_reply(false, storage.needed.front());
  if (remaining.empty()) return drain_reply(true, notice::reply_drain_done(name));
  return drain_reply(!blocked, remaining_vms_notice(name, std::move(remaining)));
}

std::vector<Notice> drain_alarms(const ClusterState& state) {
  std::vector<Notice> alarms;
  for (const auto& [node_id, node] : state.nodes) {
    if (!node.maintenance) continue;
    std::size_t count = 0;
    std::optional<Notice> example;
    for (const auto& [id, vm] : state.vms.on(node_id)) {
      const auto failure = lasting_failure(state, vm);
      if (!failure || !should_run(vm) || running_node(state, id) != node_id) continue;
      const auto rules = resolved(state, vm);
      if (!rules || rules->migration != MigrationPolicy::live) continue;
      if (count++ == 0) example = notice::remains_no_target(vm.name, *failure);
    }
    if (example) alarms.push_back(notice::alarm_drain_failing(node.name, count, *example));
  }
  return alarms;
}

std::vector<EndTask> plan_drains(const ClusterState& state, ClusterTime now) {
  std::vector<EndTask> ends;
  for (const auto& [id, task] : state.tasks.open) {
    // The VMs leave once the cluster may act again.
    if (task.kind != TaskKind::drain || start_blocker(state)) continue;
    const NodeId node = *task.status->node;
    auto outcome = drain_outcome(state, node, now);
    auto* reply = std::get_if<ControlReply>(&outcome);
    if (reply != nullptr) ends.push_back({id, drain_result(state, node, std::move(*reply))});
  }
  return ends;
}

}  // namespace clusterd
