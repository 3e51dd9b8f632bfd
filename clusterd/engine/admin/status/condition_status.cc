#include "clusterd/engine/admin/status/condition_status.h"

#include <algorithm>
#include <map>
#include <string>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/conditions/conditions.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/notices/condition_alarms.h"

namespace clusterd {
namespace {

// These faults exclude the node however many nodes have them, and have alarms of their own.
bool always_excludes_node(ConditionKind kind) {
  return kind == ConditionKind::storage || kind == ConditionKind::libvirt;
}

// Returns whether a readiness check has found the fault, which alarm_uplink_down then reports.
bool is_failed_uplink(const ClusterState& state, NodeId node, const ConditionReport& condition) {
  if (condition.kind != ConditionKind::guest_network) return false;
  for (const auto& [id, vm] : state.vms) {
    for (const NeedProblem& problem : vm.readiness.unready.get(node)) {
      if (problem.cause != CheckCause::no_uplink) continue;
      const auto need = needs_of(state, vm).extract(problem.need);
      if (need && need.mapped().name == condition.subject) return true;
    }
  }
  return false;
}

void add_unreachable_vms(const NodeReport& node, const ConditionReport& condition,
                         StatusReport& report) {
  if (condition.kind != ConditionKind::guest_network) return;
  for (const VmReport& vm : report.vms) {
    if (vm.desired != DesiredState::running) continue;
    if (!std::ranges::binary_search(condition.vms, vm.name)) continue;
    report.alarms.push_back(
        notice::alarm_vm_network_down(vm.name, node.name, condition.subject, condition.detail));
  }
}

}  // namespace

std::vector<ConditionReport> report_conditions(const ClusterState& state, NodeId id) {
  std::vector<ConditionReport> reports;
  if (synced_member(state, id) == nullptr) return reports;
  for (const auto& [key, condition] : state.nodes.at(id).conditions) {
    ConditionReport& report = reports.emplace_back();
    report.kind = key.kind;
    report.subject = key.subject;
    report.phase = condition.phase;
    report.detail = condition.detail;
    report.policy = policy_of(state.config.cluster.conditions, key);
    report.widespread = !always_excludes_node(key.kind) && is_widespread(state, key);
    for (const auto& [vm_id, vm] : state.vms.on(id)) {
      const auto host = active_on(vm);
      if (host && host->node == id && affects(state, key, vm)) report.vms.push_back(vm.name);
    }
    std::ranges::sort(report.vms);
  }
  return reports;
}

void report_condition_alarms(const ClusterState& state, StatusReport& report) {
  std::map<ConditionKey, std::vector<std::string>> widespread;
  for (const NodeReport& node : report.nodes) {
    for (const ConditionReport& one : node.conditions) {
      if (one.phase == ConditionPhase::recovering) continue;
      if (one.kind == ConditionKind::disk_space) {
        report.alarms.push_back(notice::alarm_disk_space_low(node.name, one.subject, one.detail));
        continue;
      }
      if (one.widespread) widespread[{one.kind, one.subject}].push_back(node.name);
      const std::string kind(yaml_value(one.kind));
      if (one.phase == ConditionPhase::flapping) {
        report.alarms.push_back(
            notice::alarm_condition_flapping(node.name, kind, one.subject, one.detail));
        continue;
      }
      add_unreachable_vms(node, one, report);
      if (always_excludes_node(one.kind) || is_failed_uplink(state, node.id, one)) continue;
      report.alarms.push_back(notice::alarm_node_condition(node.name, kind, one.subject, one.detail,
                                                           yaml_value(one.policy)));
    }
  }
  for (const auto& [key, nodes] : widespread) {
    report.alarms.push_back(
        notice::alarm_condition_widespread(yaml_value(key.kind), key.subject, nodes));
  }
}

}  // namespace clusterd
