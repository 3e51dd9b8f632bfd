// Determines how long an NFS server would keep QEMU's lock on a file after this host has failed.
#pragma once

#include <string_view>

#include "clusterd/model/vm/disks.h"

namespace clusterd::disks {

struct FileLock {
  DiskLock lock = DiskLock::none;  // none, leased or permanent
  Duration lease{0};
  bool local = false;  // the file system is of a type that only one host can mount

  friend bool operator==(const FileLock&, const FileLock&) = default;
};

// `mountstats` is the text of /proc/self/mountstats, which the kernel provides without contacting a
// server. `path` is absolute, and its symbolic links are not followed. Cannot fail.
[[nodiscard]] FileLock nfs_lock_of(std::string_view mountstats, std::string_view path);

}  // namespace clusterd::disks
