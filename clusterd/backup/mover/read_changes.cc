// Reads from the bitmaps of a capture which parts of its disks a rollback has to write.
#include <vector>

#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"
#include "resource-agents/block/nbd/nbd_source.h"

namespace clusterd::mover {

Reply perform(const Restic& restic, const ReadChanges& request) {
  std::vector<block::NbdSource> sources;
  for (const SourceDisk& disk : request.disks) {
    auto source =
        block::NbdSource::connect(disk, Duration(restic.repository().stall_timeout_ms), cancelled);
    if (!source) return source_failure(source.error());
    sources.push_back(std::move(source).value());
  }
  Changes changes;
  for (std::size_t number = 0; number < sources.size(); ++number) {
    const SourceDisk& disk = request.disks[number];
    block::NbdSource& source = sources[number];
    const std::uint64_t unit = segment_size_for(source.size());
    for (const auto& [point, bitmap] : disk.bitmaps) {
      if (!source.has_bitmap(bitmap)) continue;
      auto scanned = source.dirty_segments(bitmap, unit);
      if (!scanned) return source_failure(scanned.error());
      const auto& dirty = scanned.value();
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
