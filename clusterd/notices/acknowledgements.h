// The results of `clusterctl alarm`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(acknowledgement_added, (problem, until, reason),
                "Acknowledged the warning {problem} until {until}: {reason}");
CLUSTERD_NOTICE(acknowledgement_removed, (problem),
                "The warning {problem} is no longer acknowledged");
CLUSTERD_NOTICE(acknowledgement_missing, (problem),
                "The warning {problem} is not acknowledged. `clusterctl alarm list` shows the ids");
CLUSTERD_NOTICE(acknowledgement_limit, (limit),
                "The cluster already has {limit} acknowledgements, which is the limit. Remove one "
                "with `clusterctl alarm unacknowledge`");
CLUSTERD_NOTICE(acknowledgement_problem_unknown, (problem),
                "No active alarm has the id {problem}. `clusterctl alarm list` shows the ids");
CLUSTERD_NOTICE(acknowledgement_of_critical_alarm, (problem),
                "The problem {problem} is critical, and only warnings can be acknowledged");
CLUSTERD_NOTICE(
    acknowledgement_not_possible, (problem),
    "The warning {problem} cannot be acknowledged, because that could hide a worse state");
CLUSTERD_NOTICE(acknowledgement_needs_reason, (), "An acknowledgement needs a reason");
CLUSTERD_NOTICE(acknowledgement_period_invalid, (text),
                "Invalid period \"{text}\": expected at most 366d, such as 12h or 7d");

}  // namespace clusterd::notice
