// Checks the repositories and the backup policies of a configuration.
#pragma once

#include <vector>

#include "clusterd/model/config/check.h"

namespace clusterd {

// Accepts any configuration and cannot fail.
[[nodiscard]] std::vector<Finding> check_backups(const Configuration& config);

}  // namespace clusterd
