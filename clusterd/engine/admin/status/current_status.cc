#include "clusterd/engine/admin/status/current_status.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/admin/status/alarms.h"
#include "clusterd/engine/admin/status/backup_status.h"
#include "clusterd/engine/admin/status/site_status.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/measured_load.h"
#include "clusterd/engine/placement/protection/coverage.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

Notice stale_reason(const LocalView& local, std::string_view last) {
  if (local.ring_stalled) return notice::stale_ring_stalled(last);
  return local.quorate ? notice::stale_not_synced(last) : notice::stale_no_quorum(last);
}

// A member that is not synced is already reported with a state of its own.
bool is_unconfirmed(const ClusterState& state, const LocalView& local, const std::string& name) {
  return std::ranges::any_of(local.unconfirmed, [&](NodeId id) {
    return synced_member(state, id) != nullptr && node_name(state, id) == name;
  });
}

void mark_if_stale(const LocalView& local, NodeReport& node) {
  const bool alive = node.state == NodeStatus::online || node.state == NodeStatus::joining ||
                     node.state == NodeStatus::maintenance || node.state == NodeStatus::daemon_down;
  if (local.active || local.group.contains(node.id) || !alive) return;
  node.reason = stale_reason(local, name_of(node.state));
  node.state = NodeStatus::unknown;
}

}  // namespace

void mark_if_stale(const ClusterState& state, const LocalView& local, VmReport& vm) {
  if (vm.node.empty() || (local.active && !is_unconfirmed(state, local, vm.node))) return;
  if (vm.state == VmStatus::duplicate || vm.state == VmStatus::unknown) return;
  vm.reason = local.active ? notice::stale_node_unconfirmed(name_of(vm.state), vm.node)
                           : stale_reason(local, name_of(vm.state));
  vm.state = VmStatus::unknown;
  vm.health = Health::unknown;
  vm.downtime.reset();
  vm.migration_progress.reset();
}

StatusReport report_current_status(const ClusterState& state, const LocalView& local,
                                   ClusterTime now, const Reserve* capacity) {
  StatusReport report = report_status(state, local, now);
  report.coverage = coverage_of(state, capacity, local.quorate);
  report_backup_coverage(report);
  report_replica_coverage(report);
  if (local.active && local.load) {
    report.scheduling.load = report_load(state, measured_load(state, *local.load, now));
  }
  if (local.ring_stalled) {
    report.alarms.insert(report.alarms.begin(), notice::alarm_ring_stalled());
  } else if (capacity != nullptr) {
    report.reserve = report_reserve(state, *capacity, now, local.quorate);
  }
  const FailureModel model(state, now, local.quorate);
  std::set<std::string> unrecovered;  // a predicted downtime would promise a recovery
  for (NodeReport& node : report.nodes) {
    if (node.vms > 0 && model.blocker({node.id})) unrecovered.insert(node.name);
    mark_if_stale(local, node);
    if (local.ring_stalled) node.restart_blocked_by = notice::ring_not_delivering();
    if (is_unconfirmed(state, local, node.name)) {
      node.reason = notice::stale_node_unconfirmed(name_of(node.state), node.name);
      node.state = NodeStatus::unknown;
      report.alarms.insert(report.alarms.begin(), notice::alarm_ring_unconfirmed(node.name));
    }
  }
  std::set<std::string> unmirrored;
  for (const MirrorReport& mirror : report.mirrors) {
    if (!has_two_copies(protection_of(mirror))) unmirrored.insert(mirror.vm);
  }
  for (VmReport& vm : report.vms) {
    if (unrecovered.contains(vm.node) || unmirrored.contains(vm.name)) vm.downtime.reset();
    mark_if_stale(state, local, vm);
  }
  if (local.active) report_current_alarms(state, report);
  return report;
}

}  // namespace clusterd
