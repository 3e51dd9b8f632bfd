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

FirmwareReport firmware_report(const ClusterState& state, const VmState& vm, FileSet set) {
  using enum FirmwareStatus;
  const FirmwareState& firmware = replicated_files(vm, set);
  const std::uint64_t size = content_size(firmware.files);
  if (auto problem = firmware_problem(state, vm, set)) return {failed, size, std::move(problem)};
  std::vector<std::string> without_key;
  for (const auto& [id, member] : state.view.members()) {
    if (has_current_facts(member) && lacks_firmware_key(vm, id, state.nodes.at(id).facts, set)) {
      without_key.push_back(node_name(state, id));
    }
  }
  if (!without_key.empty()) return {failed, size, notice::firmware_key_missing_on(without_key)};
  if (const auto host = active_on(vm)) {
    if (host->node != firmware.node) {
      return {pending, size, notice::firmware_not_reported(node_name(state, host->node))};
    }
    if (firmware.delayed) return {pending, size, notice::firmware_delayed(kFirmwareInterval)};
  }
  return {replicated, size, std::nullopt};
}

FirmwareReport dated_report(const ClusterState& state, const VmState& vm, FileSet set) {
  FirmwareReport report = firmware_report(state, vm, set);
  for (const auto& [kind, file] : replicated_files(vm, set).files) {
    const ClusterTime modified{std::max<std::int64_t>(file.modified / 1'000'000, 0)};
    report.changed = std::max(report.changed, std::optional(modified));
  }
  return report;
}

}  // namespace

void report_firmware(const ClusterState& state, const VmId& id, VmReport& report) {
  const VmState& vm = state.vms.at(id);
  if (has_firmware(state, vm)) report.firmware = dated_report(state, vm, FileSet::firmware);
  if (has_snapshots(vm)) report.snapshots = dated_report(state, vm, FileSet::snapshots);
  for (const auto& [node, member] : state.view.members()) {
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
    if (vm.snapshots && vm.snapshots->state == FirmwareStatus::failed) {
      report.alarms.push_back(notice::snapshots_not_replicated(vm.name, vm.snapshots->reason));
    }
  }
  for (const auto& [node, member] : state.view.members()) {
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
