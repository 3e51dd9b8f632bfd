// Checks the sites and the recovery plans of a configuration.
#pragma once

#include <vector>

#include "clusterd/model/config/check.h"

namespace clusterd {

// Accepts any configuration and cannot fail.
[[nodiscard]] std::vector<Finding> check_sites(const Configuration& config);

}  // namespace clusterd
