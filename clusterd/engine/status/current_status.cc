#include "clusterd/engine/status/current_status.h"

#include <set>

#include "clusterd/engine/balance/measured_load.h"
#include "clusterd/engine/protection/coverage.h"
#include "clusterd/engine/protection/tolerance.h"
#include "clusterd/engine/status/backup_status.h"
#include "clusterd/engine/status/site_status.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/status.h"

namespace clusterd {
namespace {

Notice stale_reason(const LocalView& local, std::string_view last) {
  return local.quorate ? notice::stale_not_synced(last) : notice::stale_no_quorum(last);
}

void mark_if_stale(const LocalView& local, NodeReport& node) {
  const bool alive = node.state == NodeStatus::online || node.state == NodeStatus::joining ||
                     node.state == NodeStatus::maintenance || node.state == NodeStatus::daemon_down;
  if (local.active || local.group.contains(node.id) || !alive) return;
  node.reason = stale_reason(local, name_of(node.state));
  node.state = NodeStatus::unknown;
}

}  // namespace

void mark_if_stale(const LocalView& local, VmReport& vm) {
  if (local.active || vm.node.empty()) return;
  if (vm.state == VmStatus::duplicate || vm.state == VmStatus::unknown) return;
  vm.reason = stale_reason(local, name_of(vm.state));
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
  if (capacity != nullptr) report.reserve = report_reserve(state, *capacity, now, local.quorate);
  const FailureModel model(state, now, local.quorate);
  std::set<std::string> unrecovered;  // a predicted downtime would promise a recovery
  for (NodeReport& node : report.nodes) {
    if (node.vms > 0 && model.blocker({node.id})) unrecovered.insert(node.name);
    mark_if_stale(local, node);
  }
  for (VmReport& vm : report.vms) {
    if (unrecovered.contains(vm.node)) vm.downtime.reset();
    mark_if_stale(local, vm);
  }
  return report;
}

}  // namespace clusterd
