#include "tests/sim/backup_world.h"

#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"
#include "tests/sim/devices.h"
#include "tests/sim/world.h"

namespace clusterd::sim {
namespace {

// Every write gives a block a higher number, so the content stands for the time of modification.
FileVersion sim_file_version(const std::string& source, const SimDisk& disk) {
  const std::vector<std::uint64_t> content(disk.content.begin(), disk.content.end());
  return {digest_of(source).value, 0,
          static_cast<std::int64_t>(digest_of(to_bytes(content)).value)};
}

}  // namespace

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
  // With so few blocks, the guest would otherwise hide every bypassing write before it is compared.
  if (block % 2 == 1 && bypassed.contains(disk.content.at(block))) return;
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
  disk->second.closed.clear();
  if (raw.contains(vm)) disk->second.closed.swap(disk->second.bitmaps);
  if (cleanly) return;
  for (auto& [name, bitmap] : disk->second.bitmaps) bitmap = {{}, true};
}

ChangeRecord SimBackupWorld::record_changes(const SimDomain& guest, bool stopped) {
  const auto disk = disks.find(boot_disk_of(guest.devices));
  if (disk == disks.end() || guest.on_overlay) return {};
  DiskChanges changes;
  for (const auto& [name, bitmap] : disk->second.closed) {
    if (bitmap.inconsistent) continue;
    std::vector<BlockRange>& ranges = changes.bitmaps[name];
    for (std::uint32_t block = 0; block < kSimBlocks; ++block) {
      if (bitmap.dirty.test(block)) ranges.push_back({block, block + 1});
    }
  }
  if (changes.bitmaps.empty()) return {};
  if (stopped) changes.file = sim_file_version(disk->first, disk->second);
  ChangeRecord record{{"vda", changes}};
  coarsen(record, kSimBlocks / 2);
  return record;
}

std::map<std::string, SimBitmap> SimBackupWorld::recorded_bitmaps(const ChangeRecord& record,
                                                                  const std::string& disk,
                                                                  bool stopped) {
  std::map<std::string, SimBitmap> bitmaps;
  if (record.empty() || !disks.contains(disk)) return bitmaps;
  const DiskChanges* changes =
      stopped ? changes_until_stop(record, "vda", sim_file_version(disk, disks.at(disk)))
              : &record.at("vda");
  if (changes == nullptr) return bitmaps;
  for (const auto& [name, ranges] : changes->bitmaps) {
    SimDirty& dirty = bitmaps[name].dirty;
    for (const BlockRange& range : ranges) {
      for (std::uint32_t block = range.begin; block < range.end; ++block) dirty.set(block);
    }
  }
  return bitmaps;
}

void SimBackupWorld::continue_changes(const ChangeRecord& record, const SimDomain& guest,
                                      bool stopped) {
  if (record.empty() || guest.on_overlay) return;
  const std::string disk = boot_disk_of(guest.devices);
  if (stopped && disks.contains(disk) && prng.chance(faults.foreign_write)) {
    disks.at(disk).content.at(prng.below(kSimBlocks)) = ++last_write;
  }
  auto bitmaps = recorded_bitmaps(record, disk, stopped);
  if (!bitmaps.empty()) disks.at(disk).bitmaps = std::move(bitmaps);
}

}  // namespace clusterd::sim
