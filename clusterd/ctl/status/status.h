// `clusterctl status`, `get` and `explain`.
#pragma once

#include <string>

#include "clusterd/ctl/core/session.h"
#include "clusterd/ctl/vm/vm_list.h"

namespace clusterd::ctl {

// Returns the output of `status`.
[[nodiscard]] std::string format_status(const StatusReport& status, bool colour,
                                        const VmSelection& selection = {});

}  // namespace clusterd::ctl
