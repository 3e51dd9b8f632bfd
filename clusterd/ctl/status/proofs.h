// What `status` shows about drills.
#pragma once

#include <string>

#include "clusterd/model/api/report.h"

namespace clusterd::ctl {

// Returns the line of `status` about the last drill.
[[nodiscard]] std::string format_drill_summary(const StatusReport& status, bool colour);

// Returns a table, with a leading empty line, of when each node and each fence device was last
// proven. Returns nothing before the first drill.
[[nodiscard]] std::string format_proofs(const StatusReport& status);

}  // namespace clusterd::ctl
