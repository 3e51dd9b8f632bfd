#include "clusterd/backup/protocol/manifest.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/text.h"

namespace clusterd::mover {

std::uint64_t ManifestDisk::segment_length(std::uint64_t index) const {
  return std::min(segment_size, size - index * segment_size);
}

std::uint64_t ManifestDisk::data_bytes() const {
  std::uint64_t bytes = 0;
  for (std::uint64_t index = 0; index < stamps.size(); ++index) {
    if (stamps[index] != kZeroSegment) bytes += segment_length(index);
  }
  return bytes;
}

const ManifestDisk* Manifest::find_disk(std::string_view target) const {
  for (const ManifestDisk& disk : disks) {
    if (disk.target == target) return &disk;
  }
  return nullptr;
}

std::uint64_t segment_size_for(std::uint64_t disk_size) {
  std::uint64_t size = 1U << 20;
  while (segment_count(disk_size, size) > kMaxSegments) size *= 2;
  return size;
}

std::uint64_t segment_count(std::uint64_t disk_size, std::uint64_t segment_size) {
  return disk_size / segment_size + (disk_size % segment_size == 0 ? 0 : 1);
}

bool is_safe_name(std::string_view text) {
  return is_name_within(text, 128);
}

}  // namespace clusterd::mover
