// The rules for the dirty bitmaps of captures (D5). The adapter and the simulator share them.
//
// A bitmap is named after one point, and is created once, before that point's capture. Each
// consumer of captures has its own `prefix`, and these functions ignore all other bitmaps.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace clusterd {

inline constexpr const char* kBackupBitmapPrefix = "clusterd-backup-";
inline constexpr const char* kReplicationBitmapPrefix = "clusterd-replica-";

struct DirtyBitmap {
  std::string name;
  bool usable = false;  // it is consistent, and has recorded every write since its creation
  bool empty = false;   // it is known to mark no block
};

// Returns whether a bitmap belongs to backups or to replication.
[[nodiscard]] inline bool is_own_bitmap(const std::string& name) {
  return name.starts_with(kBackupBitmapPrefix) || name.starts_with(kReplicationBitmapPrefix);
}

// Returns the name of the bitmap in QEMU that records the changes of a disk since `point`. It
// includes the target, so that an image that is attached in another place has no bitmap there.
[[nodiscard]] std::string disk_bitmap_name(const std::string& prefix, const std::string& point,
                                           const std::string& target);

// Returns those of `bitmaps` that hold every change of the disk `target` since a point, by point.
[[nodiscard]] std::map<std::string, std::string> usable_bitmaps(
    const std::vector<DirtyBitmap>& bitmaps, const std::string& prefix, const std::string& target);

// Returns whether the bitmap `name` is removed after the capture of `point`. `confirmed` is false
// if the consumer has not stored the point, or if that is unknown.
[[nodiscard]] bool is_obsolete_bitmap(const std::string& name, const std::string& prefix,
                                      const std::string& point, bool confirmed);

}  // namespace clusterd
