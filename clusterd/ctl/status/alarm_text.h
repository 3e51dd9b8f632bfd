// Formats the active alarms for a terminal, with one entry for each problem (notices/alarms.h).
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/notices/alarms.h"

namespace clusterd::ctl {

// Returns the lines of one problem, without line breaks: its cause, its other objects, the VMs that
// are down, an effect that is more severe than the cause, and the next step unless the cause names
// that command. With `all`, lists of names are not shortened. Cannot fail.
[[nodiscard]] std::vector<std::string> describe_problem(const AlarmGroup& group, bool all = false);

// Returns the alarms as `status` prints them. Without `all`, the effects of a problem are only
// counted, and so are the warnings that would distract from a critical problem. Cannot fail.
[[nodiscard]] std::string format_alarms(const std::vector<Notice>& alarms, bool colour, bool all);

// Returns the acknowledged problems that are still active, as `status` prints them. Cannot fail.
[[nodiscard]] std::string format_acknowledged(const std::vector<AcknowledgedProblem>& problems);

}  // namespace clusterd::ctl
