// The content of those dirty bitmaps that an image cannot store, on its way from one QEMU process
// to the next (D5). The adapter and the simulator share these rules.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"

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

// What one daemon has seen of a disk that has no FileVersion, such as a device or an RBD image.
// It does not show the writes of other hosts, and so counts only for kDiskStampValidity.
struct DiskStamp {
  Digest digest;  // of the daemon's process, the disk's location and this host's writes to it
  std::int64_t taken = 0;  // milliseconds on the monotonic clock of that host

  CLUSTERD_FIELDS(s.digest, s.taken);
  friend bool operator==(const DiskStamp&, const DiskStamp&) = default;
};
inline constexpr Duration kDiskStampValidity{30'000};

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
  std::optional<DiskStamp> stamp{};   // in place of `file`, only after the stop of a switchover

  CLUSTERD_FIELDS(s.size, s.bitmaps, s.file, s.stamp);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 3 : 4; }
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

// Returns the changes of the disk `target` if the stop of a switchover has left the same stamp as
// `now`, at most kDiskStampValidity earlier (V6). Otherwise returns null.
[[nodiscard]] const DiskChanges* changes_until_switchover(const ChangeRecord& record,
                                                          const std::string& target,
                                                          const DiskStamp& now);

}  // namespace clusterd
