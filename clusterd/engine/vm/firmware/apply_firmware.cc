#include "clusterd/engine/vm/firmware/apply_firmware.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/notices/firmware.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

std::size_t surplus_of(const FirmwareFiles& files) {
  return std::max(content_size(files), kFirmwareAllowance) - kFirmwareAllowance;
}

// Only a state that grows beyond its allowance costs a scan of all VMs.
bool has_room(const ClusterState& state, const FirmwareFiles& before, const FirmwareFiles& after) {
  if (surplus_of(after) <= surplus_of(before)) return true;
  std::size_t used = surplus_of(after) - surplus_of(before);
  for (const auto& [id, vm] : state.vms) used += surplus_of(vm.firmware.files);
  return used <= kFirmwareSurplus;
}

// A file without content still names its location, so that a restart there uses the newer file.
FirmwareFiles merged(const FirmwareState& firmware, const FirmwareFiles& reported,
                     FirmwareRole role) {
  FirmwareFiles files = firmware.files;
  for (const auto& [kind, file] : reported) {
    if (role == FirmwareRole::offers && !is_newer(firmware, kind, file)) continue;
    FirmwareFile previous = std::exchange(files[kind], file);
    if (!file.content.empty()) continue;
    files[kind].key = previous.key;
    files[kind].content = std::move(previous.content);
  }
  return files;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportFirmware& body) {
  ClusterState& state = entry.state;
  const auto sender = reporting_host(entry, body.vm);
  if (const auto* rejection = std::get_if<Notice>(&sender)) return *rejection;
  const NodeBoot& host = std::get<NodeBoot>(sender);
  VmState& vm = state.vms.at(body.vm);
  const FirmwareRole role = firmware_role(vm, host);
  if (role == FirmwareRole::none) return notice::firmware_report_unexpected(vm.name);

  FirmwareState& firmware = vm.firmware;
  firmware.node = host.node;
  FirmwareFiles files = merged(firmware, body.files, role);
  firmware.no_room = !has_room(state, firmware.files, files);
  if (firmware.no_room) files = merged(firmware, without_content(body.files), role);
  firmware.files = std::move(files);
  firmware.report = report_digest(body);
  firmware.problem = body.problem;
  firmware.delayed = body.delayed;
  return std::nullopt;
}

void replace_firmware(ClusterState& state, VmState& vm, NodeId node, const FirmwareFiles& files) {
  FirmwareState& firmware = vm.firmware;
  const bool fits = has_room(state, firmware.files, files);
  firmware = {};
  if (files.empty()) return;
  firmware.files = fits ? files : without_content(files);
  firmware.node = node;
  firmware.no_room = !fits;
}

void record_outdated_firmware(ClusterState& state, const VmId& id, const VmState& vm, NodeId node) {
  const FirmwareState& firmware = vm.firmware;
  if (firmware.node == node || (!firmware.no_room && firmware.problem.empty())) return;
  record(
      state, EventKind::alarm, node, id,
      notice::firmware_outdated(vm.name, node_name(state, node), node_name(state, firmware.node)));
}

}  // namespace clusterd
