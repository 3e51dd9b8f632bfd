// Keeps data from being written to an empty mount point.
#pragma once

#include <string>

#include "clusterd/base/result.h"

namespace clusterd {

// Fails if `path`, which may be missing, belongs to a file system of /etc/fstab that is not
// mounted. Can block on the storage.
[[nodiscard]] Status check_mounted(const std::string& path);

}  // namespace clusterd
