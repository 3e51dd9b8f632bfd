// The part of check() that concerns mirrors.
#pragma once

#include <vector>

#include "clusterd/model/config/check.h"

namespace clusterd {

// Returns the errors in the `mirrors` section, and in the disks of VMs that use a mirror. Without
// an error, all names and paths of a mirror are safe in a quoted string of DRBD's configuration.
[[nodiscard]] std::vector<Finding> check_mirrors(const Configuration& config);

}  // namespace clusterd
