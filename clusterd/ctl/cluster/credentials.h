// `clusterctl token` and `clusterctl user`.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Commands credential_commands();

}  // namespace clusterd::ctl
