// The content of those dirty bitmaps that an image cannot store, on its way from one QEMU process
// to the next (D5). The adapter and the simulator share these rules.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"

namespace clusterd {

// Differs after every write to a regular file. Times are in nanoseconds since 1970.
struct FileVersion {
  std::uint64_t inode = 0;
  std::uint64_t size = 0;
  std::int64_t modified = 0;
  std::int64_t status_changed = 0;  // no program can set it, but a new owner also changes it

  CLUSTERD_FIELDS(s.inode, s.size, s.modified, s.status_changed);
  friend bool operator==(const FileVersion&, const FileVersion&) = default;
};

// Blocks of change_block_size() bytes, from `begin` to before `end`.
struct BlockRange {
  std::uint32_t begin = 0;
  std::uint32_t end = 0;

  CLUSTERD_FIELDS(s.begin, s.end);
  friend bool operator==(const BlockRange&, const BlockRange&) = default;
};
using ChangedBlocks = std::map<std::string, std::vector<BlockRange>>;  // ascending, by bitmap name

struct DiskChanges {
  std::uint64_t size = 0;  // bytes that the guest sees
  ChangedBlocks bitmaps{};
  std::optional<FileVersion> file{};  // after a stop; a migration has none

  CLUSTERD_FIELDS(s.size, s.bitmaps, s.file);
  friend bool operator==(const DiskChanges&, const DiskChanges&) = default;
};
using ChangeRecord = std::map<std::string, DiskChanges>;  // by target

inline constexpr std::uint32_t kMaxChangeBlocks = 1U << 22;  // of one disk
inline constexpr std::size_t kMaxChangeRanges = 16384;       // of one VM; 128 KiB
inline constexpr std::size_t kChangeRecordsLimit = 4 << 20;  // encoded bytes of all VMs

// Returns the smallest power of two, from 64 KiB, that divides a disk of `size` bytes into at most
// kMaxChangeBlocks blocks.
[[nodiscard]] std::uint64_t change_block_size(std::uint64_t size);

// Marks the shortest gaps as changed, until the record has at most `limit` ranges, or one for each
// bitmap.
void coarsen(ChangeRecord& record, std::size_t limit);

// Returns the changes of the disk `target` of a stopped VM if its file, which is now at `version`,
// has not been written since the stop (V6). Otherwise returns null.
[[nodiscard]] const DiskChanges* changes_until_stop(const ChangeRecord& record,
                                                    const std::string& target,
                                                    const FileVersion& version);

}  // namespace clusterd
