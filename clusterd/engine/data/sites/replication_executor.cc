#include "clusterd/engine/data/sites/replication_executor.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "clusterd/engine/data/backup/backup_executor.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/kernel/plan_queries.h"

namespace clusterd {
namespace {

// Returns the task that the open operation needs for a VM in this node's work, as its report.
std::optional<ReportSiteTask> wanted_task(const ClusterState& state, const VmId& id,
                                          const AssignedVm& assigned) {
  const PlanState& plan = state.sites.plans.at(assigned.plan);
  if (!plan.operation || !plan.cleared) return std::nullopt;
  const bool final_delta = plan.operation->kind == SiteOpKind::switchover && !assigned.active &&
                           needs_final_delta(state, plan, id);
  if (!assigned.kept && !final_delta) return std::nullopt;
  const auto kind =
      assigned.kept ? ReplicationTaskKind::activate : ReplicationTaskKind::final_delta;
  return ReportSiteTask{assigned.plan, plan.operation->id, kind, id, assigned.run, {}, {}};
}

bool is_same_task(const ReportSiteTask& one, const ReportSiteTask& other) {
  return one.operation == other.operation && one.kind == other.kind && one.run == other.run;
}

}  // namespace

void ReplicationExecutor::on(StepContext&, const ReplicationConfigured& event) {
  confirmed_ = std::max(confirmed_, event.revision);
  if (confirmed_ >= revision_) changing_.clear();
}

void ReplicationExecutor::on(StepContext& context, const ReplicationObserved& event) {
  const auto assigned = configured_.vms.find(event.vm);
  if (assigned == configured_.vms.end()) return;
  if (assigned->second.generation != event.replication.generation) return;
  board_.observe(event, context.cluster_now());
}

void ReplicationExecutor::on(StepContext& context, const ReplicationTaskEnded& event) {
  for (auto& [vm, task] : tasks_) {
    if (task.id != event.task) continue;
    task.id = 0;
    task.report.error = event.error;
    task.report.point = event.point;
    task.report.firmware = event.firmware;
    task.report.devices = event.devices;
    task.report.recovered = event.recovered;
    task.report.final_point = event.final_point;
    task.unreported = true;
    task.retry_at = context.now() + kSiteTaskRetry;
  }
}

void ReplicationExecutor::on(StepContext&, const StoppedVmRead& event) {
  reads_[event.vm] = {event, ++read_count_};
}

void ReplicationExecutor::on_applied(StepContext& context, const Body& body) {
  if (const auto* tick = std::get_if<Tick>(&body)) {
    for (auto& [vm, read] : reads_) {
      if (!read.barrier && read.number <= tick->reads)
        read.barrier = context.state().position.index;
    }
  }
  const auto* report = std::get_if<ReportSiteTask>(&body);
  const auto task = report != nullptr ? tasks_.find(report->vm) : tasks_.end();
  if (task != tasks_.end() && task->second.report.error == report->error) {
    task->second.unreported = false;
  }
}

void ReplicationExecutor::reconcile(StepContext& context, bool fenced) {
  const ClusterState& state = context.state();
  // An earlier daemon may have left the journals of a plan that was deleted since.
  if (state.config.sites.empty() && state.sites.plans.empty() && revision_ == 0) return;
  if (std::exchange(assigned_at_, state.position) != state.position) {
    assigned_ = assignment_of(state, context.self_boot());
    receiving_nodes_ = choose_receiving_nodes(state);
    board_.forget_outdated(state);
  }
  if (context.may_act() && !fenced) choose_role(context);
  configure(context, fenced);
  std::erase_if(reads_, [&](const auto& read) {
    const auto sent = configured_.vms.find(read.first);
    return sent == configured_.vms.end() || sent->second.run != read.second.event.run;
  });
  if (!context.may_act() || fenced) return;
  if (confirmed_ >= revision_) {
    for (const std::string& plan : leaving_) context.propose(ChangeReceivingNode{plan, false});
  }
  run_tasks(context);
  accept_reads(context);
  report_points(context);
  board_.share(context);
}

void ReplicationExecutor::choose_role(StepContext& context) {
  const ClusterState& state = context.state();
  const NodeBoot self = context.self_boot();
  std::erase_if(leaving_, [&](const std::string& name) {
    const PlanState* plan = plan_state(state, name);
    return plan == nullptr || plan->receiving_node != self;
  });
  for (const auto& [name, plan] : state.sites.plans) {
    const auto chosen = receiving_nodes_.find(name);
    const bool receives =
        !context.stopping() && chosen != receiving_nodes_.end() && chosen->second == self.node;
    if (plan.receiving_node == self) {
      if (!receives) leaving_.insert(name);
    } else if (receives && is_role_available(state, name, self.node) && !view_blocker(state)) {
      context.propose(ChangeReceivingNode{name, true});
    }
  }
}

// Work ends at once, but begins only when no later view can be unaware of its reason (R1, R8).
void ReplicationExecutor::configure(StepContext& context, bool fenced) {
  const ClusterState& state = context.state();
  const bool may_work =
      !fenced && context.quorate() && !context.lease_expired() && !context.stopping();
  const bool current = context.may_act() && !view_blocker(state);
  const bool may_begin = current && context.stable(state.durable_floor) &&
                         context.durable_everywhere(state.durable_floor);
  const auto is_withheld = [&](const auto& entry) {
    const AssignedVm& vm = entry.second;
    if (!may_work || (vm.kept && leaving_.contains(vm.plan))) return true;
    // The other nodes start a VM without waiting for a node that is not synced.
    if (!vm.kept && !vm.active && !context.synced()) return true;
    const auto known = configured_.vms.find(entry.first);
    return !may_begin && (known == configured_.vms.end() || known->second != vm);
  };
  // The first request also ends the work of an earlier daemon.
  const bool is_informed = revision_ != 0 && (informed_ || !may_begin);
  if (is_informed && assigned_ == configured_ && std::ranges::none_of(assigned_.vms, is_withheld)) {
    return;
  }
  Assignment wanted = assigned_;
  std::erase_if(wanted.vms, is_withheld);
  if (is_informed && wanted == configured_) return;
  ConfigureReplication request = replication_request(state, wanted);
  request.revision = ++revision_;
  informed_ = may_begin;
  if (!informed_) request.members.reset();
  for (const auto& [id, vm] : configured_.vms) changing_.insert(id);
  configured_ = std::move(wanted);
  configured_at_ = context.now();
  board_.keep_own([&](const VmId& vm) { return configured_.vms.contains(vm); });
  context.emit(std::move(request));
}

void ReplicationExecutor::run_tasks(StepContext& context) {
  const ClusterState& state = context.state();
  std::erase_if(tasks_, [&](const auto& task) {
    return task.second.id == 0 && !configured_.vms.contains(task.first);
  });
  if (!context.may_execute() || view_blocker(state)) return;
  for (const auto& [id, assigned] : configured_.vms) {
    const auto wanted = wanted_task(state, id, assigned);
    if (!wanted) continue;
    const SiteOperation& operation = *state.sites.plans.at(assigned.plan).operation;
    Task& task = tasks_[id];
    if (task.id != 0) continue;
    if (is_same_task(task.report, *wanted)) {
      // A task that keeps failing must not fill the log.
      if (task.report.error && operation.errors.contains(id)) task.unreported = false;
      if (task.unreported) {
        context.propose(task.report);
        continue;
      }
      if (context.now() < task.retry_at) {
        context.wake_at(task.retry_at);
        continue;
      }
    }
    if (!context.may_begin(operation.id)) continue;
    task = Task{context.next_query_id(), *wanted};
    const bool planned =
        operation.kind == SiteOpKind::takeover || operation.kind == SiteOpKind::failback;
    context.emit(
        RunReplicationTask{task.id, wanted->kind, assigned.plan, id, operation.point, planned});
  }
}

// This daemon may have been frozen during a read, and so may not know yet of a start or a restore
// on another node. Their intents precede an entry that it sends after the read (D2).
void ReplicationExecutor::accept_reads(StepContext& context) {
  for (auto next = reads_.begin(); next != reads_.end();) {
    const auto& [vm, read] = *next++;
    if (!read.barrier) {
      context.propose(Tick{{}, read_count_});
    } else if (context.stable(*read.barrier)) {
      context.emit(AcceptRead{vm, read.event.read});
      reads_.erase(VmId(vm));
    }
  }
}

void ReplicationExecutor::report_points(StepContext& context) {
  std::map<std::string, ReportPoints> reports;
  for (const auto& [id, observed] : board_.own()) {
    const AssignedVm& assigned = configured_.vms.at(id);
    const PlanState& plan = context.state().sites.plans.at(assigned.plan);
    if (plan.is_owner() || observed.generation != plan.generation) continue;
    // A journal that cannot be read now may still have its points.
    if (!observed.newest && !observed.error.empty()) continue;
    // The port may still have the journal of a VM that has left the plan and joined it again. It
    // discards those points when it applies the configuration.
    if (observed.newest && confirmed_ < revision_) continue;
    const PlanMember& member = plan.vms.at(id);
    const bool is_first = observed.newest && awaits_journal(context.state(), assigned.plan, member);
    if (!is_first && member.has_point == observed.newest.has_value()) continue;
    ReportPoints& report = reports[assigned.plan];
    report.plan = assigned.plan;
    report.generation = plan.generation;
    report.has_point[id] = observed.newest.has_value();
    if (!observed.sources.empty()) report.sources[id] = observed.sources;
  }
  for (auto& [name, report] : reports) context.propose(std::move(report));
}

bool ReplicationExecutor::delays(StepContext& context, const VmId& vm, VmOpKind kind) const {
  if (kind != VmOpKind::migrate || confirmed_ >= revision_) return false;
  // The capture of a VM that has just left its plan may be open too.
  if (plan_of(context.state(), vm) == nullptr && !changing_.contains(vm)) return false;
  const Instant limit = configured_at_ + kCaptureReleaseTimeout;
  if (context.now() < limit) context.wake_at(limit);
  return context.now() < limit;
}

}  // namespace clusterd
