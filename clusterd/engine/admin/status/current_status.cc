#include "clusterd/engine/admin/status/current_status.h"

#include <algorithm>
#include <map>
#include <set>

#include "clusterd/engine/admin/status/alarms.h"
#include "clusterd/engine/admin/status/backup_status.h"
#include "clusterd/engine/admin/status/outdated.h"
#include "clusterd/engine/admin/status/pending_checks.h"
#include "clusterd/engine/admin/status/site_status.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/measured_load.h"
#include "clusterd/engine/placement/protection/coverage.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/engine/vm/mirrors/mirror_status.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/requests.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

// A member that is not synced is already reported with a state of its own.
bool is_unconfirmed(const ClusterState& state, const LocalView& local, const std::string& name) {
  return std::ranges::any_of(local.unconfirmed, [&](NodeId id) {
    return synced_member(state, id) != nullptr && node_name(state, id) == name;
  });
}

void mark_if_stale(const LocalView& local, NodeReport& node) {
  const bool alive = node.state == NodeStatus::online || node.state == NodeStatus::joining ||
                     node.state == NodeStatus::maintenance || node.state == NodeStatus::daemon_down;
  const bool may_run_vms_twice =
      node.state == NodeStatus::fenced_but_alive || node.state == NodeStatus::replaced;
  if (local.active || may_run_vms_twice || (alive && local.group.contains(node.id))) return;
  node.reason = last_known_reason(local, name_of(node.state));
  node.state = NodeStatus::unknown;
}

void make_current(const ClusterState& state, const LocalView& local, NodeReport& node) {
  mark_if_stale(local, node);
  if (!local.active) node.restart_blocked_by = notice::request_node_unavailable();
  if (local.ring_stalled) node.restart_blocked_by = notice::ring_not_delivering();
  if (is_unconfirmed(state, local, node.name)) {
    node.reason = notice::stale_node_unconfirmed(name_of(node.state), node.name);
    node.state = NodeStatus::unknown;
  }
}

// A predicted downtime would promise a recovery, so a VM that would not be recovered has none.
void make_current(const ClusterState& state, const LocalView& local, ClusterTime now,
                  const std::vector<MirrorReport>& mirrors, std::vector<VmReport>& vms) {
  const FailureModel model(state, now, local.quorate);
  std::map<std::string, bool> unrecovered;  // by node
  std::set<std::string> unmirrored;
  for (const MirrorReport& mirror : mirrors) {
    if (!has_two_copies(protection_of(mirror))) unmirrored.insert(mirror.vm);
  }
  for (VmReport& vm : vms) {
    if (vm.downtime) {
      const auto [known, is_new] = unrecovered.try_emplace(vm.node);
      if (const auto id = is_new ? node_by_name(state, vm.node) : std::nullopt) {
        known->second = model.blocker({*id}).has_value();
      }
      if (known->second || unmirrored.contains(vm.name)) vm.downtime.reset();
    }
    if (!local.active) withhold_conclusions(vm);
    mark_if_stale(state, local, vm);
  }
}

void add_coverage(const ClusterState& state, const Reserve* capacity, bool quorate,
                  StatusReport& report) {
  report.coverage = coverage_of(state, capacity, quorate);
  report_backup_coverage(report);
  report_replica_coverage(report);
}

// Reports the state at the time of its last entry. At any later time, deadlines would seem missed
// that the other nodes may have kept.
StatusReport report_last_known(const ClusterState& state, const LocalView& local,
                               const Reserve* capacity) {
  StatusReport report = report_status(state, local, state.time);
  // The coverage counts what was protected while this node was still current.
  LocalView then = local;
  then.active = true;
  report.backups = report_backups(state, true, state.time);
  report.disaster_recovery = report_disaster_recovery(state, then, state.time);
  add_coverage(state, capacity, true, report);
  withhold_conclusions(local, report);
  return report;
}

}  // namespace

void mark_if_stale(const ClusterState& state, const LocalView& local, VmReport& vm) {
  if (local.active && !is_unconfirmed(state, local, vm.node)) return;
  if (vm.state == VmStatus::duplicate || (local.active && vm.state == VmStatus::unknown)) return;
  vm.reason = local.active ? notice::stale_node_unconfirmed(name_of(vm.state), vm.node)
                           : last_known_reason(local, name_of(vm.state));
  vm.state = VmStatus::unknown;
  vm.health = Health::unknown;
  vm.downtime.reset();
  vm.migration_progress.reset();
  if (auto& pair = vm.fault_tolerance; pair && !local.active) {
    pair = {pair->state, pair->secondary, last_known_reason(local, yaml_value(pair->state))};
  }
}

StatusReport report_current_status(const ClusterState& state, const LocalView& local,
                                   ClusterTime now, const Reserve* capacity) {
  StatusReport report =
      local.active ? report_status(state, local, now) : report_last_known(state, local, capacity);
  report.time = now;
  if (local.active) add_coverage(state, capacity, local.quorate, report);
  if (local.active && local.load) {
    report.scheduling.load = report_load(state, measured_load(state, *local.load, now));
  }
  if (local.ring_stalled) {
    report.alarms.insert(report.alarms.begin(), notice::alarm_ring_stalled());
  } else if (local.active && capacity != nullptr) {
    report.reserve = report_reserve(state, *capacity, now, local.quorate);
  }
  for (NodeReport& node : report.nodes) {
    make_current(state, local, node);
    if (is_unconfirmed(state, local, node.name)) {
      report.alarms.insert(report.alarms.begin(), notice::alarm_ring_unconfirmed(node.name));
    }
  }
  make_current(state, local, now, report.mirrors, report.vms);
  if (local.active) report_current_alarms(state, report);
  report_pending_checks(state, report);
  return report;
}

std::vector<NodeReport> report_current_nodes(const ClusterState& state, const LocalView& local,
                                             ClusterTime now) {
  std::vector<NodeReport> nodes = report_nodes(state, local.active ? now : state.time);
  for (NodeReport& node : nodes) make_current(state, local, node);
  return nodes;
}

std::vector<VmReport> report_current_vms(const ClusterState& state, const LocalView& local,
                                         ClusterTime now, const VmPredicate& wanted) {
  std::vector<VmReport> vms = report_vms(state, local, local.active ? now : state.time, wanted);
  std::vector<MirrorReport> mirrors;
  for (const auto& [name, mirror] : state.mirrors) {
    const auto vm = mirror.vm ? state.vms.find(*mirror.vm) : state.vms.end();
    if (vm != state.vms.end() && wanted(vm->second) && state.config.mirrors.contains(name)) {
      mirrors.push_back(report_mirror(state, local, name));
    }
  }
  make_current(state, local, now, mirrors, vms);
  return vms;
}

}  // namespace clusterd
