// `clusterctl drill` (R39).
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Commands drill_commands();

}  // namespace clusterd::ctl
