// Queries on the mounted file systems.
#pragma once

#include <cstdint>
#include <istream>
#include <set>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd {

// Fails if `path`, which may be missing, belongs to a file system of /etc/fstab that is not
// mounted. Can block on the storage.
[[nodiscard]] Status check_mounted(const std::string& path);

// Returns the longest mount point with which the absolute, normal `path` begins. Follows no link,
// and does not access the storage.
[[nodiscard]] std::string mount_point_named_by(const std::string& path);

// Returns `device`, the device number (st_dev) of a file system, with those of all others that the
// same NFS, SMB or Ceph server provides. `mountinfo` has the format of /proc/self/mountinfo.
[[nodiscard]] std::set<std::uint64_t> file_systems_beside(std::uint64_t device,
                                                          std::istream& mountinfo);

}  // namespace clusterd
