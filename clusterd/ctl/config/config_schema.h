// `clusterctl config schema`, which generates a JSON Schema from the configuration tables
// (docs/decisions/0067).
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// Returns the subcommand of `config`. It needs no daemon.
[[nodiscard]] Command config_schema_command();

}  // namespace clusterd::ctl
