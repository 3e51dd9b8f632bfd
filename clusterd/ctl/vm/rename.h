// `clusterctl vm rename`.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command vm_rename_command();

}  // namespace clusterd::ctl
