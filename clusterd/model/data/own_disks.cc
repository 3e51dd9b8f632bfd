#include "clusterd/model/data/own_disks.h"

namespace clusterd {
namespace {

// A recorded change, such as a snapshot, was made at this site, unlike a standby declaration.
bool is_declared_here(const KeptPlan& plan, const KeptVm& vm, const KnownDisk& disk) {
  return !plan.declaration.received || vm.vm.changes.contains(std::string(kDiskKey) + disk.target);
}

}  // namespace

bool was_live(const KeptPlan& plan, const KeptVm& vm, const KnownDisk& disk) {
  return vm.origin != ReplicaOrigin::created &&
         (is_declared_here(plan, vm, disk) || vm.live_disks.contains(disk.source));
}

const KnownDisk* own_disk(const KeptPlan& plan, const KeptVm& vm,
                          const std::map<std::string, KnownDisk>& declared, DiskId id) {
  if (vm.origin == ReplicaOrigin::created) return nullptr;
  for (const auto& [target, disk] : declared) {
    if (disk.id == id && is_declared_here(plan, vm, disk)) return &disk;
  }
  return nullptr;
}

DeviceChanges changes_for_disks(const Signatures& declared, const RunningDevices& disks) {
  DeviceChanges changes;
  for (const auto& [key, device] : declared) {
    if (device.written && !disks.contains(key)) changes[key] = std::nullopt;
  }
  for (const auto& [key, disk] : disks) {
    if (!is_same_device(find_device(declared, key), &disk.signature)) changes[key] = disk;
  }
  return changes;
}

}  // namespace clusterd
