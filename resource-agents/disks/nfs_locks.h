// Determines how long an NFS server would keep QEMU's lock on a file after this host has failed.
#pragma once

#include <string>
#include <string_view>

#include "clusterd/model/vm/disks.h"

namespace clusterd::disks {

struct FileLock {
  DiskLock lock = DiskLock::none;  // none, leased or permanent
  Duration lease{0};
  bool local = false;    // the file system is of a type that only one host can mount
  std::string server{};  // NfsMount::server, which `mountstats` does not have

  friend bool operator==(const FileLock&, const FileLock&) = default;
};

// `mountstats` is the text of /proc/self/mountstats, which the kernel provides without contacting a
// server. `path` is absolute, and its symbolic links are not followed. Cannot fail.
[[nodiscard]] FileLock nfs_lock_of(std::string_view mountstats, std::string_view path);

// Returns the absolute `path` with its symbolic links resolved, as far as they are on the root file
// system or a local one. It accesses no other file system, because that may hang. Cannot fail.
[[nodiscard]] std::string resolve_local_links(std::string_view mountstats, const std::string& path);

}  // namespace clusterd::disks
