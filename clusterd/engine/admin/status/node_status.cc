#include "clusterd/engine/admin/status/node_status.h"

#include <algorithm>

#include "clusterd/engine/admin/status/condition_status.h"
#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/engine/cluster/fencing/device_trust.h"
#include "clusterd/engine/cluster/fencing/plan_fencing.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/storage_status.h"
#include "clusterd/engine/cluster/membership/apply_satellites.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/engine/placement/migration/drain.h"
#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/membership.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

struct StatusWithReason {
  NodeStatus state = NodeStatus::unknown;
  std::optional<Notice> reason;
};

Notice drain_progress(const ClusterState& state, NodeId id) {
  const auto vms = std::count_if(state.vms.begin(), state.vms.end(), [&](const auto& vm) {
    return std::any_of(vm.second.holders.begin(), vm.second.holders.end(),
                       [&](const auto& holder) { return holder.first.node == id; });
  });
  if (vms > 0) return notice::node_drained_with_vms(vms);
  const NodeWork work = work_on(state, id);
  if (!work.ending.empty()) return notice::node_drained_with_work(work.ending);
  if (!work.kept.empty()) return notice::node_drained_with_work(work.kept);
  return notice::node_drained_and_empty();
}

StatusWithReason member_condition(const ClusterState& state, NodeId id, const Member& member,
                                  ClusterTime now) {
  using enum NodeStatus;
  const NodeState& node = state.nodes.at(id);
  if (node.dead.contains(member.boot)) {
    return {fenced_but_alive, notice::node_cleaning_up_after_fence()};
  }
  if (member.boot == BootId{}) return {joining, notice::node_awaiting_hello()};
  if (node.machine != member.machine) return {replaced, notice::node_has_new_machine(node.name)};
  if (member.feature_level < state.feature_level) {
    return {daemon_down, notice::several_reasons(std::vector{
                             notice::daemon_too_old(member.feature_level, state.feature_level),
                             daemon_loss_outlook(state, id)})};
  }
  if (member.phase == MemberPhase::unwritable) {
    return {daemon_down, notice::node_state_unwritable(node_name(state, id))};
  }
  if (member.phase == MemberPhase::joining) return {joining, notice::node_receiving_state()};
  if (member.phase == MemberPhase::demoted) {
    return {daemon_down, notice::node_not_acknowledging(daemon_loss_outlook(state, id))};
  }
  if (node.clean_shutdown) return {offline, notice::node_daemon_stopping()};
  if (is_suspect(state, id)) return {unknown, notice::satellite_suspect()};
  const auto problem = node_problem(state, id);
  if (!member.inventory_done) return {joining, problem.value_or(notice::node_listing_vms())};
  if (node.maintenance) return {maintenance, drain_progress(state, id)};
  return {online, problem ? problem : quarantine_notice(node, now)};
}

StatusWithReason non_member_condition(const ClusterState& state, NodeId id, ClusterTime now) {
  using enum NodeStatus;
  const NodeState& node = state.nodes.at(id);
  const auto death = node.dead.find(node.boot);
  if (const auto heartbeat = sign_of_life(state, id); heartbeat && death != node.dead.end()) {
    return {fenced_but_alive, notice::node_alive_after_fence(heartbeat)};
  }
  if (node.boot == BootId{} && node.dead.empty() && is_expected(node, now)) {
    return {joining, notice::node_just_added()};
  }
  if (state.view.daemon_down.contains(id)) {
    const Notice outlook = describe_daemon_down(state, id, now);
    if (!node.clean_shutdown) return {daemon_down, notice::node_daemon_missing(outlook)};
    if (now < node.clean_shutdown->deadline || is_fully_drained(state, id)) {
      return {offline, notice::node_daemon_stopped(outlook)};
    }
    return {daemon_down, notice::node_daemon_overdue(outlook)};
  }
  if (node.loss) {
    const bool in_progress = node.power && node.power->kind == PowerOpKind::fence;
    return {in_progress ? fencing : lost, describe_fence_wait(state, id, now)};
  }
  if (node.clean_shutdown) {
    if (death != node.dead.end()) return {offline, death->second.detail};
    if (holds_vms(state, {id, node.boot})) {
      return {offline, notice::node_shut_down_with_vms(describe_rejoin_wait(state, id, now))};
    }
    return {offline, is_fully_drained(state, id) ? notice::node_shut_down()
                                                 : notice::node_shut_down_must_rejoin()};
  }
  if (death == node.dead.end()) {
    return {lost,
            is_satellite(state, id) ? notice::satellite_never_seen() : notice::node_never_seen()};
  }
  const Notice& confirmation = death->second.detail;
  return {dead, node.power_on_due ? notice::node_powering_on(confirmation) : confirmation};
}

std::optional<WatchdogReport> report_watchdog(const ClusterState& state, const NodeState& node) {
  const auto& status = node.watchdog;
  if (!status || (!status->armed && !status->problem)) return std::nullopt;
  std::optional<Notice> problem = status->problem;
  if (!problem) problem = watchdog_failure(node);
  if (!problem && !status->unsafe.empty()) problem = notice::external_message(status->unsafe);
  return WatchdogReport{status->armed,      has_trusted_watchdog(state, node),    status->device,
                        std::move(problem), watchdog_expiry_wait(state, *status), status->paths};
}

NodeReport::Device report_device(const ClusterState& state, const NodeState& node,
                                 const std::string& name) {
  const auto found = node.device_status.find(name);
  if (found == node.device_status.end()) return {name};
  const DeviceStatus& status = found->second;
  NodeReport::Device report{name, status.power, is_device_verified(node, name, node.boot),
                            status.query_duration};
  report.fence_failed = status.boot == node.boot && status.failed_fence;
  report.proven = is_device_proven(node, name);
  report.problem = device_problem(node, name);
  if (report.fence_failed) report.power = *status.failed_fence;
  for (const auto& [from, error] : status.unreachable_from) {
    if (is_path_broken(state, status, from))
      report.unreachable_from.push_back(node_name(state, from));
  }
  return report;
}

}  // namespace

std::optional<Notice> quarantine_notice(const NodeState& node, ClusterTime now) {
  const auto until = quarantined_until(node, now);
  if (!until) return std::nullopt;
  // Whole minutes keep the report from changing on every query.
  return notice::node_in_quarantine(std::chrono::ceil<std::chrono::minutes>(*until - now),
                                    kUncleanExits);
}

bool is_path_broken(const ClusterState& state, const DeviceStatus& device, NodeId from) {
  return device.power != Power::unknown && member_of(state, from) != nullptr;
}

bool awaits_first_query(const ClusterState& state, NodeId id, const std::string& device) {
  const NodeState& node = state.nodes.at(id);
  if (member_of(state, id) == nullptr || node.facts.may_sleep) return false;
  const auto status = node.device_status.find(device);
  return status == node.device_status.end() || status->second.boot != node.boot;
}

bool is_removed_node(const ClusterState& state, NodeId id) {
  const bool is_listed = state.view.votes.contains(id) || is_satellite(state, id);
  if (is_listed || node_declaration(state, id) != nullptr) return false;
  if (member_of(state, id) != nullptr || state.view.daemon_down.contains(id)) return false;
  const NodeState& node = state.nodes.at(id);
  if (!counts_as_dead(state, node) || sign_of_life(state, id)) return false;
  if (node.loss || node.power || !node.resources.empty()) return false;
  return std::none_of(state.vms.begin(), state.vms.end(), [&](const auto& vm) {
    return std::any_of(vm.second.holders.begin(), vm.second.holders.end(),
                       [&](const auto& holder) { return holder.first.node == id; });
  });
}

NodeReport report_node(const ClusterState& state, NodeId id, const Capacity& capacity,
                       ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const Member* member = member_of(state, id);
  StatusWithReason condition = member != nullptr ? member_condition(state, id, *member, now)
                                                 : non_member_condition(state, id, now);
  const NodeCapacity room = capacity.of(id);
  NodeReport report;
  report.id = id;
  report.name = node_name(state, id);
  if (is_satellite(state, id) || state.satellites.removed.contains(id)) {
    report.kind = NodeKind::satellite;
  }
  if (const Attachment* attachment = current_attachment(state, id)) {
    report.relay = node_name(state, attachment->relay);
  }
  report.capacity = node.facts.total;
  report.margin = node.facts.margin;
  report.state = condition.state;
  report.reason = std::move(condition.reason);
  report.memory_total = room.memory;
  report.memory_used = room.memory_used;
  report.vcpus_total = room.vcpus;
  report.vcpus_used = room.vcpus_used;
  report.degraded = member != nullptr && room.memory_used > room.memory;
  for (const auto& [vm_id, vm] : state.vms) {
    report.vms += static_cast<std::size_t>(
        std::any_of(vm.holders.begin(), vm.holders.end(), [&](const auto& holder) {
          return holder.first.node == id && is_active(holder.second.state);
        }));
  }
  report.fenceable = can_be_fenced(state, id);
  report.quarantined = quarantined_until(node, now).has_value();
  report.votes = node.facts.votes;
  report.cpu_vendor = node.facts.cpu_vendor;
  report.cpu_model = node.facts.cpu_model;
  report.watchdog = report_watchdog(state, node);
  report.version = node.facts.version;
  if (member != nullptr) report.feature_level = member->feature_level;
  report.restart_blocked_by = daemon_restart_blocker(state, id);
  report.conditions = report_conditions(state, id);
  report.vm_proof = node.proofs.vms;
  report.watchdog_proof = node.proofs.watchdog;
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr) return report;
  report.declared = true;
  report.role = declaration->role;
  report.storages = report_storages(state, id);
  for (const auto& level : declaration->fencing) {
    for (const std::string& device : level) {
      report.fence_devices.push_back(report_device(state, node, device));
      report.fence_devices.back().checking = awaits_first_query(state, id, device);
      const auto proof = node.proofs.devices.find(device);
      if (proof != node.proofs.devices.end()) report.fence_devices.back().proof = proof->second;
    }
  }
  return report;
}

}  // namespace clusterd
