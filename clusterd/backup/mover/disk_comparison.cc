#include "clusterd/backup/mover/disk_comparison.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "clusterd/backup/mover/context.h"

namespace clusterd::mover {

DiskComparison::DiskComparison(Manifest& manifest, Stamp stamp,
                               std::vector<block::NbdSource>& sources,
                               std::vector<std::vector<bool>> inherited)
    : manifest_(manifest), stamp_(stamp), sources_(sources), pending_(std::move(inherited)) {}

std::uint64_t DiskComparison::pending_bytes(const Selection& selected) const {
  std::uint64_t bytes = 0;
  for (std::size_t number = 0; number < pending_.size(); ++number) {
    const ManifestDisk& disk = manifest_.disks[number];
    for (std::uint64_t index = 0; index < disk.stamps.size(); ++index) {
      if (!pending_[number][index] || disk.stamps[index] == kZeroSegment) continue;
      if (selected(index)) bytes += disk.segment_length(index);
    }
  }
  return bytes;
}

std::optional<Failure> DiskComparison::run(const Selection& selected, std::uint64_t later_bytes) {
  Status done = compare_disks(selected, later_bytes);
  // Whatever has bypassed the bitmaps once has probably changed more.
  if (done && difference_) done = compare_disks([](std::uint64_t) { return true; }, later_bytes);
  return done ? std::nullopt : std::optional(source_failure(done.error()));
}

Status DiskComparison::compare_disks(const Selection& selected, std::uint64_t later_bytes) {
  const std::uint64_t total = bytes_read_ + pending_bytes(selected) + later_bytes;
  for (std::size_t number = 0; number < pending_.size(); ++number) {
    const ManifestDisk& disk = manifest_.disks[number];
    std::vector<std::uint64_t> due;
    std::vector<bool> holes(disk.stamps.size(), false);
    for (std::uint64_t index = 0; index < holes.size(); ++index) {
      if (!pending_[number][index] || !selected(index)) continue;
      pending_[number][index] = false;
      due.push_back(index);
      holes[index] = disk.stamps[index] == kZeroSegment;
    }
    const auto still_holes = sources_[number].zero_segments(std::move(holes), disk.segment_size);
    if (!still_holes) return still_holes.error();
    for (const std::uint64_t index : due) {
      if (still_holes.value()[index]) continue;
      if (Status compared = compare_segment(number, index); !compared) return compared;
      // Supposed holes that must be read are not in the total.
      send_progress({bytes_read_, std::max(bytes_read_ + later_bytes + 1, total)});
    }
  }
  return ok_status();
}

Status DiskComparison::compare_segment(std::size_t number, std::uint64_t index) {
  ManifestDisk& disk = manifest_.disks[number];
  const std::uint64_t offset = index * disk.segment_size;
  buffer_.resize(disk.segment_length(index));
  if (Status read = sources_[number].read(buffer_.data(), offset, buffer_.size()); !read) {
    return read;
  }
  bytes_read_ += buffer_.size();
  const bool is_zero =
      buffer_[0] == 0 && std::memcmp(buffer_.data(), buffer_.data() + 1, buffer_.size() - 1) == 0;
  if (disk.stamps[index] == kZeroSegment ? is_zero : digest_of(buffer_) == disk.digests[index]) {
    return ok_status();
  }
  disk.stamps[index] = is_zero ? kZeroSegment : stamp_;
  disk.digests[index] = {};
  if (!difference_) difference_ = DiskDifference{disk.target, offset, 0};
  if (difference_->disk == disk.target) difference_->offset = std::min(difference_->offset, offset);
  difference_->bytes += buffer_.size();
  return ok_status();
}

}  // namespace clusterd::mover
