// Tolerance: the number of node failures from which the cluster would really recover. It is the
// number that capacity allows (reserve.h), reduced by quorum and fencing (failure_model.h). Only
// reports use it; admission, placement and balancing consider capacity alone
// (docs/design/placement.md#the-reported-reserve).
#pragma once

#include <cstdint>

#include "clusterd/engine/placement/protection/failure_model.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

struct Tolerance {
  std::uint32_t tolerated = 0;  // every set of up to this many nodes is recovered
  bool at_least = false;        // larger sets were not all evaluated
  Blocker limit;                // what prevents more
  FlatSet<NodeId> down;         // a set of `tolerated` + 1 nodes that `limit` blocks, if known
};

// The work limit of tolerance_of(). Evaluating one set costs one step for each node of the cluster.
inline constexpr std::uint64_t kToleranceSteps = 50'000;

// Returns the smaller of `capacity.tolerated` and the largest number of nodes for which `model`
// blocks no set. If `at_least` is set, the result is only a lower bound, because `steps` ran out or
// `capacity.at_least` is set. Cannot fail.
[[nodiscard]] Tolerance tolerance_of(const FailureModel& model, const Reserve& capacity,
                                     std::uint64_t steps = kToleranceSteps);

// Returns the reserve as users see it. `capacity` is the result of reserve_of() for `state`;
// `quorate` is whether the reporting node has quorum.
[[nodiscard]] ReserveReport report_reserve(const ClusterState& state, const Reserve& capacity,
                                           ClusterTime now, bool quorate = true);

// Returns the names of the nodes that need an operator if one of the `sets` loses all power, but
// not if it crashes. Returns none if the configuration accepts that, or has no VMs. Cannot fail.
[[nodiscard]] std::vector<std::string> power_loss_gaps(const ClusterState& state,
                                                       const std::vector<FlatSet<NodeId>>& sets,
                                                       ClusterTime now, bool quorate);

// Returns `blocker` with the node names of `state` and a message. `down` is the set that failed.
[[nodiscard]] LimitReport report_limit(const ClusterState& state, const Blocker& blocker,
                                       const FlatSet<NodeId>& down);

}  // namespace clusterd
