// `clusterctl vm create`: writes the YAML of a new VM from options, and applies it (decision 0136).
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command vm_create_command();

}  // namespace clusterd::ctl
