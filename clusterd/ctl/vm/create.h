// `clusterctl vm create`: makes the disks and the declaration of a new VM (decision 0108).
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command vm_create_command();

}  // namespace clusterd::ctl
