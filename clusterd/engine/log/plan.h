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
  std::vector<StartVm> queued{};    // the starts that wait only for a slot, in order
  // How long routine changes should wait for the next plan. It is proportional to the work of this
  // plan, which limits the share of the processor that planning takes. Zero in a small cluster.
  Duration pause{0};
};

// Returns the VM operations, the power operations, the backup jobs and the ends of tasks that are
// due at `now`, in this order. Cannot fail.
[[nodiscard]] ClusterPlan plan(const ClusterState& state, ClusterTime now);

}  // namespace clusterd
