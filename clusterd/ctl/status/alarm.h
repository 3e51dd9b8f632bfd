// `clusterctl alarm`.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Commands alarm_commands();  // alarm

}  // namespace clusterd::ctl
