#include "clusterd/engine/vm/firmware/records.h"

#include <algorithm>
#include <set>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/firmware.h"

namespace clusterd {
namespace {

// A holder is `absent` until its start or migration has succeeded. Its files may be stale until
// then, and those of an incoming migration are written only when the guest is resumed.
bool has_run(const ObservedState& observed) {
  return observed.state != DomainState::absent && observed.state != DomainState::paused_incoming;
}

}  // namespace

FirmwareRole firmware_role(const VmState& vm, const NodeBoot& host, FileSet set) {
  bool here = false;
  for (const auto& [holder, observed] : vm.holders) {
    if (!has_run(observed)) continue;
    if (holder != host) return FirmwareRole::none;
    here = true;
  }
  if (set == FileSet::snapshots && !here) return FirmwareRole::none;
  // A restore has just written the files on its executor.
  const bool restored = vm.operation && vm.operation->kind == VmOpKind::restore_finish &&
                        vm.operation->executor == host;
  if (here || restored) return FirmwareRole::owns;
  return vm.awaiting.contains(host.node) ? FirmwareRole::offers : FirmwareRole::none;
}

bool has_firmware(const ClusterState& state, const VmState& vm) {
  if (!vm.firmware.files.empty()) return true;
  const VmDeclaration* declaration = vm_declaration(state, vm);
  return declaration != nullptr && declaration->domain.firmware_state;
}

bool has_snapshots(const VmState& vm) {
  return !vm.disks.snapshots.files.empty() || !vm.disks.snapshots.problem.empty();
}

Digest report_digest(const ReportFirmware& report) {
  Hasher hasher;
  for (const auto& [kind, file] : report.files) {
    write(hasher, kind);
    write(hasher, file.path);
    write(hasher, file.location);
    write(hasher, file.content);
  }
  write(hasher, report.problem);
  write(hasher, report.delayed);
  return hasher.digest();
}

bool is_newer(const FirmwareState& firmware, FirmwareKind kind, const FirmwareFile& offered) {
  const auto known = firmware.files.find(kind);
  return known == firmware.files.end() || offered.modified > known->second.modified;
}

std::size_t content_size(const FirmwareFiles& files) {
  std::size_t size = 0;
  for (const auto& [kind, file] : files) size += file.content.size();
  return size;
}

FirmwareFiles without_content(const FirmwareFiles& files) {
  FirmwareFiles bare;
  for (const auto& [kind, file] : files) bare[kind] = {file.path, file.location, file.modified};
  return bare;
}

std::optional<Notice> firmware_problem(const ClusterState& state, const VmState& vm, FileSet set) {
  const FirmwareState& firmware = replicated_files(vm, set);
  if (firmware.no_room && set == FileSet::snapshots) {
    return notice::snapshots_no_room(Bytes{kSnapshotMetadataLimit});
  }
  if (firmware.no_room) return notice::firmware_no_room(Bytes{kFirmwareAllowance});
  if (firmware.problem.empty()) return std::nullopt;
  return notice::firmware_capture_failed(node_name(state, firmware.node), firmware.problem);
}

bool lacks_firmware_key(const VmState& vm, NodeId node, const HostFacts& facts, FileSet set) {
  const FirmwareState& firmware = replicated_files(vm, set);
  if (firmware.node == node) return false;  // it has the files themselves
  return std::ranges::any_of(firmware.files, [&](const auto& entry) {
    return !entry.second.content.empty() && !facts.firmware_keys.contains(entry.second.key);
  });
}

std::size_t firmware_budget(const ClusterState& state, const Configuration& config) {
  constexpr std::size_t kPathsAndProblem = 1024;
  std::set<VmId> vms;
  for (const auto& [name, vm] : config.vms) {
    if (vm.domain.firmware_state) vms.insert(vm.domain.uuid);
  }
  for (const auto& [id, vm] : state.vms) {
    if (!vm.firmware.files.empty()) vms.insert(id);
  }
  return vms.empty() ? 0 : kFirmwareSurplus + vms.size() * (kFirmwareAllowance + kPathsAndProblem);
}

}  // namespace clusterd
