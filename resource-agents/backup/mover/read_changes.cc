// Reads from the bitmaps of a capture which parts of its disks a rollback has to write.
#include <atomic>
#include <vector>

#include "resource-agents/backup/mover/jobs.h"
#include "resource-agents/backup/mover/nbd_source.h"

namespace clusterd::mover {

Reply perform(const Restic& restic, const ReadChanges& request) {
  const std::atomic<bool> stop{false};
  std::vector<NbdSource> sources;
  for (const SourceDisk& disk : request.disks) {
    auto source = NbdSource::connect(disk, Duration(restic.repository().stall_timeout_ms), stop);
    if (auto* failure = std::get_if<Failure>(&source)) return std::move(*failure);
    sources.push_back(std::move(std::get<NbdSource>(source)));
  }
  Changes changes;
  for (std::size_t number = 0; number < sources.size(); ++number) {
    const SourceDisk& disk = request.disks[number];
    NbdSource& source = sources[number];
    const std::uint64_t unit = segment_size_for(source.size());
    for (const auto& [point, bitmap] : disk.bitmaps) {
      if (!source.has_bitmap(bitmap)) continue;
      auto scanned = source.dirty_segments(bitmap, unit);
      if (auto* failure = std::get_if<Failure>(&scanned)) return std::move(*failure);
      const auto& dirty = std::get<std::vector<bool>>(scanned);
      auto& ranges = changes.disks[disk.target][point];
      for (std::uint64_t index = 0; index < dirty.size(); ++index) {
        if (!dirty[index]) continue;
        if (index == 0 || !dirty[index - 1]) ranges.emplace_back(index * unit, 0);
        ranges.back().second = (index + 1) * unit;
      }
    }
  }
  return changes;
}

}  // namespace clusterd::mover
