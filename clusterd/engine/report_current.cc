#include "clusterd/engine/report_current.h"

#include <set>

#include "clusterd/engine/coverage.h"
#include "clusterd/engine/tolerance.h"

namespace clusterd {
namespace {

std::string stale_reason(const LocalView& local, const std::string& last) {
  return "last known state: " + last +
         (local.quorate ? "; the reporting node is not synced"
                        : "; the reporting node has no quorum");
}

void mark_if_stale(const LocalView& local, NodeReport& node) {
  static const std::set<std::string> kAlive = {"online", "joining", "maintenance", "unmanaged"};
  if (local.active || local.group.contains(node.id) || !kAlive.contains(node.state)) return;
  node.reason = stale_reason(local, node.state);
  node.state = "unknown";
}

}  // namespace

void mark_if_stale(const LocalView& local, VmReport& vm) {
  if (local.active || vm.node.empty() || vm.state == "duplicate" || vm.state == "unknown") return;
  vm.reason = stale_reason(local, vm.state);
  vm.state = "unknown";
  vm.health = "unknown";
  vm.downtime.reset();
  vm.copied.reset();
}

StatusReport report_current_status(const ClusterState& state, const LocalView& local,
                                   ClusterTime now, const Reserve* capacity) {
  StatusReport report = report_status(state, local, now);
  report.coverage = coverage_of(state, capacity, local.quorate);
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
