// `clusterctl status`, `get` and `explain`.
#pragma once

#include <string>

#include "clusterd/ctl/core/selection.h"
#include "clusterd/ctl/vm/vm_list.h"

namespace clusterd::ctl {

// Returns the output of `status`. `verbose` adds the internal details.
[[nodiscard]] std::string format_status(const StatusReport& status, bool colour,
                                        const VmSelection& selection = {}, bool verbose = false);

// Returns the subcommand `list`, which does the same as `get vms` or `get nodes`.
[[nodiscard]] Command list_command(Selectable kind);

// Returns the subcommand `vm show`.
[[nodiscard]] Command vm_show_command();

}  // namespace clusterd::ctl
