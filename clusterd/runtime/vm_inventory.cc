#include "clusterd/runtime/vm_inventory.h"

#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/codec/json_report.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/model/api/inventory_report.h"
#include "clusterd/model/api/selector.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd {

SelectorMatches match_reported_vms(const std::string& selector, const Configuration& config,
                                   const std::vector<VmReport>& reports) {
  auto terms = parse_selector(selector);
  if (!terms) return notice::ctl_selector_invalid(selector);
  std::set<std::string> received;
  for (const auto& [name, plan] : config.recovery_plans) {
    if (plan.received) received.insert(plan.vms.begin(), plan.vms.end());
  }
  std::vector<SelectableVm> vms;
  vms.reserve(reports.size());
  for (const VmReport& vm : reports) {
    vms.push_back({vm.name, vm.group, vm.node, vm.profile, vm.labels, received.contains(vm.name)});
  }
  LabelsOfNodes nodes;
  for (const auto& [name, node] : config.nodes) nodes[name] = node.labels;
  return match_vms(std::move(*terms), vms, nodes);
}

InventoryVm with_devices(const ClusterState& state, const DeviceLister& lister, VmReport report) {
  InventoryVm listed{std::move(report)};
  const auto declared = state.config.vms.find(listed.status.name);
  // A deleted VM is listed until it has stopped, and another one may have its name by now.
  if (declared == state.config.vms.end()) return listed;
  const VmDeclaration& vm = declared->second;
  if (vm.domain.uuid.str() != listed.status.uuid) return listed;
  const DomainFacts& effective = effective_domain(state.vms.at(vm.domain.uuid), vm);
  listed.disks = DeviceLister::disks(vm, effective);
  listed.networks = lister.networks(vm, effective);
  return listed;
}

ControlReply inventory_reply(const GetVms& request, const ClusterState& state,
                             StatusReport status) {
  std::vector<VmReport>& vms = status.vms;
  if (!request.selector.empty()) {
    const SelectorMatches matches = match_reported_vms(request.selector, state.config, vms);
    if (const auto* problem = std::get_if<Notice>(&matches)) return {ReplyCode::usage, {*problem}};
    const auto& names = std::get<std::set<std::string>>(matches);
    std::erase_if(vms, [&](const VmReport& vm) { return !names.contains(vm.name); });
  }
  if (!request.name.empty()) {
    std::erase_if(vms, [&](const VmReport& vm) { return vm.name != request.name; });
    if (vms.empty()) return {ReplyCode::rejected, {notice::unknown_vm(request.name)}};
  }
  const DeviceLister lister(state.config);
  InventoryReport report{status.synced};
  report.vms.reserve(vms.size());
  for (VmReport& vm : vms) report.vms.push_back(with_devices(state, lister, std::move(vm)));
  return {ReplyCode::done, {}, to_json(report)};
}

}  // namespace clusterd
