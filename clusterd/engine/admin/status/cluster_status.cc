#include "clusterd/engine/admin/status/cluster_status.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/admin/status/alarms.h"
#include "clusterd/engine/admin/status/backup_status.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/admin/status/drill_status.h"
#include "clusterd/engine/admin/status/guest_status.h"
#include "clusterd/engine/admin/status/node_status.h"
#include "clusterd/engine/admin/status/recovery_status.h"
#include "clusterd/engine/admin/status/site_status.h"
#include "clusterd/engine/admin/status/vm_status.h"
#include "clusterd/engine/admin/tasks/task_status.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/balance.h"
#include "clusterd/engine/placement/protection/downtime.h"
#include "clusterd/engine/placement/protection/readiness_report.h"
#include "clusterd/engine/placement/scheduler/repair_status.h"
#include "clusterd/engine/vm/constraints/cpu_pools.h"
#include "clusterd/engine/vm/constraints/eligible_nodes.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/constraints/host_devices.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/mirrors/mirror_status.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/notices/firmware.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/repair.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

// Returns the VMs that are `wanted`, sorted by name. Adds those whose start is overdue to
// `overdue`.
std::vector<VmReport> report_vms_with(const ClusterState& state, const LocalView& local,
                                      ClusterTime now, const VmPredicate& wanted,
                                      VmOutlook& outlook, std::set<std::string>& overdue) {
  std::vector<std::pair<const VmId*, const VmState*>> chosen;
  for (const auto& [id, vm] : state.vms) {
    if (!wanted || wanted(vm)) chosen.emplace_back(&id, &vm);
  }
  if (chosen.empty()) return {};
  std::ranges::stable_sort(chosen, {},
                           [](const auto& one) -> const std::string& { return one.second->name; });
  const Downtime downtime(state, local.detection);
  const ReadyNodes ready_nodes(state, now);
  const auto recoveries = report_recoveries(state, local.detection);
  std::vector<VmReport> reports;
  reports.reserve(chosen.size());
  for (const auto& one : chosen) {
    const VmId& id = *one.first;
    const VmState& vm = *one.second;
    VmReport& added = reports.emplace_back(report_vm(state, local, id, outlook, now));
    if (const auto policy = resolved(state, vm)) added.rto = policy->rto;
    added.downtime = downtime.predicted(vm, id);
    added.readiness = ready_nodes.summary(vm);
    added.measured_downtime = downtime.measured(id, now);
    // An outdated replica does not show whether a guest has answered since.
    if (local.active && recoveries.contains(id)) added.recovery = recoveries.at(id);
    if (added.state == VmStatus::pending && is_start_overdue(state, id, outlook, now)) {
      overdue.insert(vm.name);
    }
  }
  return reports;
}

// Precondition: the node has an open power operation.
Notice power_cause(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  const std::string name = node_name(state, id);
  if (node.power->kind == PowerOpKind::power_on) return notice::cause_node_fenced(name);
  if (node.fence_requested || (node.loss && node.loss->manual == ManualFence::requested)) {
    return notice::cause_fence_command();
  }
  if (!node.loss && node.power->kind == PowerOpKind::power_status) {
    return notice::cause_device_monitor();
  }
  if (!node.loss && state.view.daemon_down.contains(id)) return notice::cause_daemon_down(name);
  return notice::cause_node_lost(name);
}

// OperationKind lists the enumerators of VmOpKind, followed by those of PowerOpKind. It omits
// restores, which the report lists as backup jobs.
constexpr OperationKind operation_kind(VmOpKind kind) {
  return static_cast<OperationKind>(kind);
}
constexpr OperationKind operation_kind(PowerOpKind kind) {
  return static_cast<OperationKind>(static_cast<int>(VmOpKind::migrate_cleanup) + 1 +
                                    static_cast<int>(kind));
}
static_assert(operation_kind(PowerOpKind::fence) == OperationKind::fence);
static_assert(operation_kind(enum_last(PowerOpKind{})) == enum_last(OperationKind{}));

void report_operations(const ClusterState& state, StatusReport& report) {
  for (const auto& [id, vm] : state.vms) {
    for (const auto* open : {&vm.operation, &vm.stale_target}) {
      if (!*open || is_disk_job((*open)->kind)) continue;
      const VmOperation& operation = **open;
      const std::string executor = node_name(state, operation.executor.node);
      report.operations.push_back({operation.id.str(), operation_kind(operation.kind), vm.name,
                                   executor, executor, operation.since, operation.unknown,
                                   operation_cause(state, vm, operation)});
    }
  }
  for (const auto& [id, node] : state.nodes) {
    if (!node.power) continue;
    report.operations.push_back({node.power->id.str(), operation_kind(node.power->kind), "",
                                 node_name(state, id), node_name(state, node.power->executor.node),
                                 node.power->since, false, power_cause(state, id)});
  }
}

ExplainReport::Candidate explain_node(const ClusterState& state, const LocalView& local,
                                      const VmId& id, NodeId node, ClusterTime now) {
  const VmState& vm = state.vms.at(id);
  ExplainReport::Candidate candidate{node_name(state, node), true};
  if (const auto host = active_on(vm); host && host->node == node) {
    candidate.fits =
        local.active && !local.unconfirmed.contains(node) && is_reporting(state, *host);
    candidate.reason =
        candidate.fits ? notice::explain_runs_here() : notice::explain_last_seen_here();
  } else if (const auto exclusion = check_constraints(state, id, node, now)) {
    candidate.fits = false;
    candidate.reason = describe(*exclusion);
  } else if (const auto doubt =
                 check_constraints(state, id, node, now, NodePurpose::start, Fit::avoid)) {
    candidate.fits = false;
    candidate.reason = describe(*doubt);
  } else if (readiness_on(vm, node) != Readiness::ready) {
    candidate.reason = notice::explain_not_verified(describe_problems(state, vm, node));
  } else if (vm.readiness.validating.contains(node)) {
    candidate.reason = notice::checking_vm(vm.name, candidate.node);
  } else if (const auto avoided =
                 check_constraints(state, id, node, now, NodePurpose::start, Fit::fit)) {
    candidate.reason = describe(*avoided);
  }
  candidate.start_error = report_start_error(state, vm, node, now);
  if (const auto& failed = candidate.start_error) {
    candidate.fits = false;
    candidate.reason = join_reasons(
        candidate.reason, notice::explain_start_failed(describe(failed->error, failed->message)));
  }
  return candidate;
}

}  // namespace

std::vector<NodeReport> report_nodes(const ClusterState& state, ClusterTime now) {
  const Capacity capacity(state);
  std::vector<NodeReport> nodes;
  for (const auto& [id, node] : state.nodes) {
    if (!is_removed_node(state, id)) nodes.push_back(report_node(state, id, capacity, now));
  }
  for (const CpuPool& pool : cpu_pools(state)) {
    for (NodeReport& node : nodes) {
      if (std::ranges::count(pool.nodes, node.id) != 0) node.cpu_pool = pool.name;
    }
  }
  return nodes;
}

std::vector<VmReport> report_vms(const ClusterState& state, const LocalView& local, ClusterTime now,
                                 const VmPredicate& wanted) {
  VmOutlook outlook(state, now);
  std::set<std::string> overdue;
  return report_vms_with(state, local, now, wanted, outlook, overdue);
}

std::vector<UndeclaredReport> report_undeclared(const ClusterState& state) {
  std::vector<UndeclaredReport> reports;
  for (Undeclared& found : undeclared_domains(state)) {
    reports.push_back({std::move(found.domain.name), found.vm.str(), node_name(state, found.node),
                       found.domain.size, std::move(found.domain.os)});
  }
  return reports;
}

StatusReport report_status(const ClusterState& state, const LocalView& local, ClusterTime now) {
  constexpr std::size_t kEndedTasks = 5;
  StatusReport report;
  report.name = state.name;
  report.uuid = state.cluster.str();
  report.initialized = state.cluster != ClusterId{};
  report.quorate = local.quorate;
  report.synced = local.active;
  report.epoch = state.position.epoch.value;
  report.armed = state.is_armed();
  report.wait_for_all = state.view.wait_for_all;
  report.blocked_by = local.waiting;
  report.config_version = state.config.version.value;
  report.feature_level = state.feature_level;
  report.time = now;
  if (!report.blocked_by && report.initialized) report.blocked_by = start_blocker(state);
  if (const auto id = coordinator(state); id && local.active) {
    report.coordinator = node_name(state, *id);
  }
  for (const auto& [id, member] : state.view.members()) {
    report.members.push_back(node_name(state, id));
  }
  report.nodes = report_nodes(state, now);
  VmOutlook outlook(state, now);
  std::set<std::string> overdue;
  report.vms = report_vms_with(state, local, now, {}, outlook, overdue);
  report.scheduling.violations = report_violations(state, outlook.plan);
  report_operations(state, report);
  for (const auto& [name, mirror] : state.config.mirrors) {
    report.mirrors.push_back(report_mirror(state, local, name));
  }
  report_alarms(state, local, overdue, now, report);
  report.disaster_recovery = report_disaster_recovery(state, local, now);
  report_site_alarms(state, local, report);
  report.backups = report_backups(state, local.active, now);
  report_backup_alarms(report);
  report.tasks = report_tasks(state, local, now, kEndedTasks);
  report_task_alarms(report.tasks, report.alarms);
  report_drills(state, now, report);
  report.alarms.insert(report.alarms.end(), local.alarms.begin(), local.alarms.end());
  report.undeclared = report_undeclared(state);
  return report;
}

std::optional<ExplainReport> explain_vm(const ClusterState& state, const LocalView& local,
                                        const std::string& name, ClusterTime now) {
  static constexpr std::size_t kEvents = 20;
  const auto known = vm_by_name(state, name);
  const auto found = known ? state.vms.find(*known) : state.vms.end();
  if (found == state.vms.end()) return std::nullopt;
  const VmId& id = found->first;
  const VmState& vm = found->second;
  VmOutlook outlook(state, now);
  ExplainReport report;
  report.vm = report_vm(state, local, id, outlook, now);
  report.vm.readiness = ReadyNodes(state, now).report(vm);
  mark_if_stale(state, local, report.vm);
  explain_guest(state, local, id, now, report);
  std::vector<Notice>& reasons = report.reasons;
  if (!local.active) reasons.push_back(notice::explain_not_synced(local.waiting));
  if (report.vm.reason) reasons.push_back(*report.vm.reason);
  if (vm.failures.reason && !report.vm.start_blocked) {
    reasons.push_back(notice::explain_last_failure(vm.failures.reason));
  }
  for (const ViolationReport& violation : report_violations(state, outlook.plan)) {
    if (violation.vm == vm.name) reasons.push_back(notice::explain_rule_violated(violation.reason));
  }
  explain_mirrors(state, local, vm, reasons);
  if (auto alarm = readiness_alarm(report.vm)) reasons.push_back(std::move(*alarm));
  if (const auto& firmware = report.vm.firmware; firmware && firmware->reason) {
    reasons.push_back(notice::explain_firmware(firmware->reason));
  }
  if (auto few = too_few_nodes(state, relations_of(state), id)) reasons.push_back(*few);
  if (active_on(vm) && state.config.cluster.balance.mode == BalanceMode::automatic) {
    if (const auto blocker = vm_balance_blocker(state, vm, now)) {
      reasons.push_back(notice::explain_not_balanced(blocker));
    }
  }
  for (const auto& [node_id, node] : state.nodes) {
    if (is_removed_node(state, node_id)) continue;
    report.nodes.push_back(explain_node(state, local, id, node_id, now));
  }
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    if (event->second.vm != id) continue;
    report.history.push_back(event->second.dated());
    if (report.history.size() == kEvents) break;
  }
  std::reverse(report.history.begin(), report.history.end());
  return report;
}

}  // namespace clusterd
