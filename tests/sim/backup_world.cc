#include "tests/sim/backup_world.h"

#include "tests/sim/devices.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

std::vector<DirtyBitmap> SimDisk::list_bitmaps() const {
  std::vector<DirtyBitmap> listed;
  for (const auto& [name, bitmap] : bitmaps) listed.push_back({name, !bitmap.inconsistent});
  return listed;
}

const SimPoint* SimRepository::find(VmId vm, const std::string& point) const {
  const auto all = points.find(vm);
  if (all == points.end()) return nullptr;
  for (auto one = all->second.rbegin(); one != all->second.rend(); ++one) {
    if (point.empty() || one->id == point || one->name == point) return &*one;
  }
  return nullptr;
}

void SimBackupWorld::write(const SimDomain& guest) {
  const auto found = disks.find(boot_disk_of(guest.devices));
  if (found == disks.end() || guest.frozen_from) return;
  SimDisk& disk = found->second;
  const std::size_t block = prng.below(kSimBlocks);
  if (guest.on_overlay) {
    if (disk.overlay) disk.overlay->at(block) = ++last_write;
    return;
  }
  disk.content.at(block) = ++last_write;
  for (auto& [name, bitmap] : disk.bitmaps) {
    if (!bitmap.inconsistent) bitmap.dirty.set(block);
  }
}

void SimBackupWorld::bypass(const SimDomain& guest, std::size_t block) {
  const auto found = disks.find(boot_disk_of(guest.devices));
  if (found == disks.end() || guest.on_overlay) return;
  found->second.content.at(block) = ++last_write;
  bypassed.emplace(last_write, std::nullopt);
}

void SimBackupWorld::qemu_ended(VmId vm, const SimDomain& guest, bool cleanly) {
  captures.erase(vm);
  const auto disk = disks.find(boot_disk_of(guest.devices));
  if (disk == disks.end()) return;
  write(guest);
  if (raw.contains(vm)) disk->second.bitmaps.clear();
  if (cleanly) return;
  for (auto& [name, bitmap] : disk->second.bitmaps) bitmap = {{}, true};
}

}  // namespace clusterd::sim
