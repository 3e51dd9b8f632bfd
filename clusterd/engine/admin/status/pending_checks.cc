#include "clusterd/engine/admin/status/pending_checks.h"

#include <algorithm>
#include <optional>
#include <set>
#include <string>

#include "clusterd/engine/kernel/drill_schedule.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

// Returns the device whose first query may lift the limit of the reserve.
std::optional<Notice> pending_device(const StatusReport& report, const ReserveReport& reserve) {
  const LimitReport* limit = reserve.tolerated < reserve.required ? &reserve.limit : nullptr;
  for (const ReserveReport::Domain& domain : reserve.domains) {
    if (!domain.vm.empty()) return std::nullopt;
    if (limit == nullptr && domain.limit) limit = &*domain.limit;
  }
  if (limit == nullptr || limit->cause != LimitCause::no_fence_method || !reserve.capacity.ok) {
    return std::nullopt;
  }
  const auto node = std::ranges::find(report.nodes, limit->node, &NodeReport::name);
  if (node == report.nodes.end()) return std::nullopt;
  const auto device = std::ranges::find(node->fence_devices, true, &NodeReport::Device::checking);
  if (device == node->fence_devices.end()) return std::nullopt;
  return notice::checking_fence_device(device->name, node->name);
}

// Returns a pending check of a VM, unless the reserve would also hold without all nodes that have
// one. A drill waits for the checks of its canary by itself.
std::optional<Notice> pending_vm(const ClusterState& state, const StatusReport& report,
                                 const ReserveReport& reserve) {
  if (reserve.required == 0 && reserve.domains.empty()) return std::nullopt;
  const std::size_t spare = reserve.domains.empty() ? reserve.tolerated - reserve.required : 0;
  std::set<std::string> nodes;
  for (const VmReport& vm : report.vms) {
    if (!vm.readiness || vm.desired != DesiredState::running || vm.preemptible) continue;
    for (const ReadinessReport::Problem& problem : vm.readiness->problems) {
      if (problem.reason != notice::need_not_checked || problem.node == vm.node) continue;
      if (const auto id = vm_by_name(state, vm.name); id && is_canary(state, *id)) continue;
      nodes.insert(problem.node);
      if (nodes.size() + problem.count_others().value_or(0) > spare) {
        return notice::checking_vm(vm.name, problem.node);
      }
    }
  }
  return std::nullopt;
}

}  // namespace

void report_pending_checks(const ClusterState& state, StatusReport& report) {
  if (!report.reserve) return;
  ReserveReport& reserve = *report.reserve;
  reserve.checking =
      reserve.ok ? pending_vm(state, report, reserve) : pending_device(report, reserve);
  if (reserve.checking) reserve.ok = false;
}

}  // namespace clusterd
