// The steps of a drill that drain a node and fence it.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/ctl/drill/canary.h"

namespace clusterd::ctl::drill {

struct FenceOrder {
  std::string node;
  std::vector<FenceMethod> methods;
  FenceMethod fallback;  // the level that fences the node if its watchdog fails; may be empty
  bool needs_watchdog = false;  // otherwise it is skipped if the node has none
  FenceRisk risk;
};

// Returns why the node must not be drained and fenced now. `canary` is the name of the canary,
// which need not exist.
[[nodiscard]] Failure fence_obstacle(const Options& options, const FenceOrder& order,
                                     const std::string& canary);

// For each method, leaves only the canary on the node, fences it, checks the canary's records, and
// waits for the node to return. Stops at the first failure. Then migrates the node's VMs back.
void run_fence_steps(DrillSession& session, Canary& canary, const FenceOrder& order);

// What the history shows about a fence of a drill.
struct FenceEvidence {
  std::optional<ClusterTime> requested;
  std::optional<ClusterTime> device_began;
  std::optional<ClusterTime> lost;
  std::optional<ClusterTime> dead;
  std::optional<ClusterTime> survived;  // the fence has failed, or the same boot has rejoined
  Failure cause;                        // of a failed fence
  std::set<std::string> others_lost;
};

// Evaluates the events from just before the request on.
[[nodiscard]] FenceEvidence fence_evidence(const std::vector<NamedEvent>& events,
                                           const std::string& node);

// The times from which the moment of a reset follows. Corosync loses a node after both of its own.
struct ResetTimes {
  Duration token{0};
  Duration consensus{0};
  Duration wait{0};  // after which the cluster relies on the reset (R20)
};

// Returns why the evidence does not prove the method. It must have `dead` or `survived`.
[[nodiscard]] Failure evaluate_fence(const FenceEvidence& evidence, const std::string& node,
                                     const FenceMethod& method, const ResetTimes& times);

}  // namespace clusterd::ctl::drill
