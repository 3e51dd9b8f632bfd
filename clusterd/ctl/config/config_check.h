// `clusterctl config check`, which validates configuration files without a daemon.
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// Returns the subcommand of `config`. It exits with 1 if the files have an error.
[[nodiscard]] Command config_check_command();

}  // namespace clusterd::ctl
