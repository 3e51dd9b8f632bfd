// Combines the planners that depend only on the replicated state and the time.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct ClusterPlan {
  std::vector<Body> intents;        // the log entries to propose, in order
  std::optional<ClusterTime> next;  // when the plan changes even if the state does not
};

// Returns the VM operations, the power operations and the backup jobs that are due at `now`, in
// this order. Cannot fail.
[[nodiscard]] ClusterPlan plan(const ClusterState& state, ClusterTime now);

}  // namespace clusterd
