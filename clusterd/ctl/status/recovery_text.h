// The lines of `status` about recent failovers.
#pragma once

#include <string>

#include "clusterd/model/api/report.h"

namespace clusterd::ctl {

// Returns a line for each failover and each plan to which a VM's `recovery` refers.
[[nodiscard]] std::string format_recoveries(const StatusReport& status, bool colour);

}  // namespace clusterd::ctl
