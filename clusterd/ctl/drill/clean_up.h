// Removes what a drill has left in the cluster.
#pragma once

#include <string>

#include "clusterd/ctl/drill/drill_session.h"

namespace clusterd::ctl::drill {

// Returns the id of the canary's restore point, or an empty string if it has none.
[[nodiscard]] std::string canary_point(const StatusReport& status, const std::string& canary);

// Waits until a fence of the drill has ended, and undrains the node that the drill has drained.
// Does nothing if there is none.
[[nodiscard]] Failure release_node(DrillSession& session);

// Calls release_node(), and deletes the canary, its restore point and its volume or mirror. It
// finds them in the cluster, so it also serves a drill that another process has begun, and can be
// repeated.
[[nodiscard]] StepOutcome clean_up(DrillSession& session);

}  // namespace clusterd::ctl::drill
