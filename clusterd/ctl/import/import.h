// `clusterctl import`.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Commands import_commands();

}  // namespace clusterd::ctl
