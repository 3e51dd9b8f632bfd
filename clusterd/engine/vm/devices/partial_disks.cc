#include "clusterd/engine/vm/devices/partial_disks.h"

#include <algorithm>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/notices/restore.h"

namespace clusterd {
namespace {

// Returns whether the start on the overlays is open, or is the entry that is being applied.
bool is_booting_from_overlays(const ClusterState& state, const VmRestore& restore,
                              const VmState& vm) {
  const OpId current{state.position.epoch, state.position.index};
  return restore.boot == (vm.operation ? vm.operation->id : current);
}

}  // namespace

bool has_disk(const DomainFacts& domain, const std::string& disk) {
  const auto is_disk = [&](const std::string& other) { return is_same_disk(other, disk); };
  return std::ranges::any_of(domain.devices, [&](const auto& device) {
    return is_disk(device.second.writes) || std::ranges::any_of(device.second.reads, is_disk);
  });
}

const VmRestore* find_restore(const ClusterState& state, const VmId& id) {
  const auto vm = state.vms.find(id);
  return vm == state.vms.end() || !vm->second.disks.restore ? nullptr : &*vm->second.disks.restore;
}

bool is_partial(const ClusterState& state, const std::string& disk) {
  return std::ranges::any_of(state.partial_disks,
                             [&](const std::string& other) { return is_same_disk(other, disk); });
}

std::set<std::string> partial_disks_of(const ClusterState& state, const VmState& vm) {
  const auto written =
      vm.disks.restore ? destinations_of(vm.disks.restore->order) : std::set<std::string>();
  std::set<std::string> disks;
  for (const std::string& disk : state.partial_disks) {
    if (written.contains(disk) || uses_disk(state, vm, disk)) disks.insert(disk);
  }
  return disks;
}

std::set<std::string> destinations_of(const RestoreOrder& order) {
  std::set<std::string> disks;
  for (const auto& [target, destination] : order.disks) disks.insert(destination.source);
  return disks;
}

bool uses_disk(const ClusterState& state, const VmState& vm, const std::string& disk) {
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain != nullptr && has_disk(*domain, disk)) return true;
  if (vm.holders.empty() && !vm.hold) return false;
  const auto is_disk = [&](const std::string& other) { return is_same_disk(other, disk); };
  return std::ranges::any_of(vm.definition.disks, is_disk) ||
         std::ranges::any_of(vm.definition.running,
                             [&](const auto& device) { return is_disk(device.second.source); });
}

bool is_restore_overlay(const std::string& disk) {
  return disk.ends_with(kOverlaySuffix);
}

std::optional<Notice> restore_blocker(const ClusterState& state, const VmId& id,
                                      const VmState& vm) {
  std::set<std::string> behind_overlays;
  if (const auto& own = vm.disks.restore) {
    if (is_booting_from_overlays(state, *own, vm)) {
      behind_overlays = destinations_of(own->order);
    } else if (own->overlay_node) {
      return overlay_blocker(state, id);
    } else if (own->waiting) {
      return notice::restore_waiting(own->order.point);
    } else if (vm.operation && is_disk_job(vm.operation->kind) && !own->failure) {
      return notice::restore_writing(own->order.point);
    }
  }
  if (state.partial_disks.empty()) return std::nullopt;
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain == nullptr) return std::nullopt;
  for (const std::string& disk : state.partial_disks) {
    if (behind_overlays.contains(disk) || !has_disk(*domain, disk)) continue;
    return notice::disk_partly_restored(disk, vm.name);
  }
  return std::nullopt;
}

std::optional<Notice> overlay_blocker(const ClusterState& state, const VmId& id) {
  const VmRestore* restore = find_restore(state, id);
  if (restore == nullptr || !restore->overlay_node) return std::nullopt;
  return notice::restore_runs_from_repository(restore->order.point);
}

}  // namespace clusterd
