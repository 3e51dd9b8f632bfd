#include "clusterd/engine/admin/status/firmware_status.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/notices/firmware.h"

namespace clusterd {
namespace {

// The facts of other nodes may be outdated.
bool has_current_facts(const Member& member) {
  return member.phase == MemberPhase::synced && member.inventory_done;
}

FirmwareReport firmware_report(const ClusterState& state, const VmState& vm) {
  using enum FirmwareStatus;
  const std::uint64_t size = content_size(vm.firmware.files);
  if (auto problem = firmware_problem(state, vm)) return {failed, size, std::move(problem)};
  std::vector<std::string> without_key;
  for (const auto& [id, member] : state.view.members) {
    if (has_current_facts(member) && lacks_firmware_key(vm, id, state.nodes.at(id).facts)) {
      without_key.push_back(node_name(state, id));
    }
  }
  if (!without_key.empty()) return {failed, size, notice::firmware_key_missing_on(without_key)};
  if (const auto host = active_on(vm)) {
    if (host->node != vm.firmware.node) {
      return {pending, size, notice::firmware_not_reported(node_name(state, host->node))};
    }
    if (vm.firmware.delayed) return {pending, size, notice::firmware_delayed(kFirmwareInterval)};
  }
  return {replicated, size, std::nullopt};
}

}  // namespace

void report_firmware(const ClusterState& state, const VmId& id, VmReport& report) {
  const VmState& vm = state.vms.at(id);
  if (has_firmware(state, vm)) {
    report.firmware = firmware_report(state, vm);
    for (const auto& [kind, file] : vm.firmware.files) {
      const ClusterTime modified{std::max<std::int64_t>(file.modified / 1'000'000, 0)};
      report.firmware->changed = std::max(report.firmware->changed, std::optional(modified));
    }
  }
  for (const auto& [node, member] : state.view.members) {
    if (has_current_facts(member) && state.nodes.at(node).facts.stray_definitions.contains(id)) {
      report.defined_on.push_back(node_name(state, node));
    }
  }
}

void report_firmware_alarms(const ClusterState& state, StatusReport& report) {
  for (const VmReport& vm : report.vms) {
    if (vm.firmware && vm.firmware->state == FirmwareStatus::failed) {
      report.alarms.push_back(notice::firmware_not_replicated(vm.name, vm.firmware->reason));
    }
  }
  for (const auto& [node, member] : state.view.members) {
    if (!has_current_facts(member)) continue;
    for (const auto& [id, domain] : state.nodes.at(node).facts.stray_definitions) {
      const auto vm = state.vms.find(id);
      if (vm == state.vms.end()) continue;
      report.alarms.push_back(
          notice::vm_defined_on_node(vm->second.name, node_name(state, node), domain.str()));
    }
  }
}

}  // namespace clusterd
