// `clusterctl cluster update` (docs/design/setup.md#updates).
#pragma once

#include <chrono>

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// The default of --timeout for this command, which applies it to each step.
inline constexpr Duration kUpdateStepTimeout = std::chrono::minutes(30);

[[nodiscard]] Command cluster_update_command();

}  // namespace clusterd::ctl
