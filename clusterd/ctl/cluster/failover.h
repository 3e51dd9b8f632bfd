// `clusterctl failover list` and `failover show`.
#pragma once

#include <string>

#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns the output of `failover show`: a summary and a table of the VMs. `verbose` adds the
// tables of all times and of the alternatives. The other arguments are those of analyze_failover().
[[nodiscard]] std::string format_failover(const FailoverReport& record, Duration detection,
                                          const Json& config, bool verbose);

// Returns the same as an incident report in Markdown. `events` is the history since the new ring.
[[nodiscard]] std::string format_failover_report(const FailoverReport& record, Duration detection,
                                                 const Json& config,
                                                 const std::vector<NamedEvent>& events);

}  // namespace clusterd::ctl
