// `clusterctl config schema`, which generates a JSON Schema from the configuration tables
// (docs/design/architecture.md#configuration-tables).
#pragma once

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// Returns the subcommand of `config`. It needs no daemon.
[[nodiscard]] Command config_schema_command();

}  // namespace clusterd::ctl
