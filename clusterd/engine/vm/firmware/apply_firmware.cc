#include "clusterd/engine/vm/firmware/apply_firmware.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/notices/firmware.h"
#include "clusterd/notices/vm.h"

namespace clusterd {
namespace {

// Only a state that grows beyond its allowance costs a scan of all VMs.
bool has_room(const ClusterState& state, FileSet set, const FirmwareFiles& before,
              const FirmwareFiles& after) {
  const std::size_t allowance = set == FileSet::firmware ? kFirmwareAllowance : 0;
  const auto surplus_of = [&](const FirmwareFiles& files) {
    return std::max(content_size(files), allowance) - allowance;
  };
  if (surplus_of(after) <= surplus_of(before)) return true;
  std::size_t used = surplus_of(after) - surplus_of(before);
  for (const auto& [id, vm] : state.vms) used += surplus_of(replicated_files(vm, set).files);
  return used <= (set == FileSet::firmware ? kFirmwareSurplus : kSnapshotMetadataLimit);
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

// Call this when another run continues with the replicated metadata.
void record_outdated_snapshots(ClusterState& state, const VmId& id, const VmState& vm,
                               NodeId node) {
  if (const auto problem = firmware_problem(state, vm, FileSet::snapshots)) {
    record(state, EventKind::alarm, node, id, notice::snapshots_outdated(vm.name, *problem));
  }
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportFirmware& body) {
  ClusterState& state = entry.state;
  const auto sender = reporting_host(entry, body.vm);
  if (const auto* rejection = std::get_if<Notice>(&sender)) return *rejection;
  const NodeBoot& host = std::get<NodeBoot>(sender);
  VmState& vm = state.vms.at(body.vm);
  const FirmwareRole role = firmware_role(vm, host, body.set);
  if (role == FirmwareRole::none) return notice::firmware_report_unexpected(vm.name);

  FirmwareState& firmware = replicated_files(vm, body.set);
  if (body.set == FileSet::snapshots && firmware.node != host.node) {
    record_outdated_snapshots(state, body.vm, vm, host.node);
  }
  firmware.node = host.node;
  FirmwareFiles files = merged(firmware, body.files, role);
  firmware.no_room = !has_room(state, body.set, firmware.files, files);
  if (firmware.no_room) files = merged(firmware, without_content(body.files), role);
  firmware.files = std::move(files);
  firmware.report = report_digest(body);
  firmware.problem = body.problem;
  firmware.delayed = body.delayed;
  return std::nullopt;
}

void replace_firmware(ClusterState& state, VmState& vm, NodeId node, const FirmwareFiles& files) {
  FirmwareState& firmware = vm.firmware;
  const bool fits = has_room(state, FileSet::firmware, firmware.files, files);
  firmware = {};
  if (files.empty()) return;
  firmware.files = fits ? files : without_content(files);
  firmware.node = node;
  firmware.no_room = !fits;
}

void record_outdated_firmware(ClusterState& state, const VmId& id, const VmState& vm, NodeId node) {
  // On another node, the first report does this, also after a migration.
  if (vm.disks.snapshots.node == node) record_outdated_snapshots(state, id, vm, node);
  const FirmwareState& firmware = vm.firmware;
  if (firmware.node == node || (!firmware.no_room && firmware.problem.empty())) return;
  record(
      state, EventKind::alarm, node, id,
      notice::firmware_outdated(vm.name, node_name(state, node), node_name(state, firmware.node)));
}

}  // namespace clusterd
