// Predicts what the cluster would do next, for `clusterctl what-if` and `clusterctl plan`.
//
// A forecast runs the real planner, so that it cannot differ from a real failover. On a copy of the
// state, it confirms the failed nodes dead and completes the planned actions until none are left.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/engine/placement/protection/failure_model.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

struct PlannedAction {
  VmId vm;
  ActionKind kind = ActionKind::start;
  std::optional<NodeId> from;  // the node at the beginning of the forecast, if any
  std::optional<NodeId> to;    // the target of a start or a migration

  friend bool operator==(const PlannedAction&, const PlannedAction&) = default;
};

// A VM that should run but fits on no node.
struct Unplaced {
  VmId vm;
  bool guaranteed = true;
  NoCandidate why;

  friend bool operator==(const Unplaced&, const Unplaced&) = default;
};

struct Forecast {
  bool feasible = true;                  // every guaranteed VM has a node
  std::vector<PlannedAction> actions;    // in the order of the planner's decisions
  std::vector<Unplaced> unplaced;        // the most important first, then those with unsafe disks
  std::vector<Relocation> staying;       // VMs that would remain on a drained node
  std::optional<Notice> drain_rejected;  // the result of drain_blocker()
  std::vector<Notice> drain_problems;    // why the drain would fail; any makes it infeasible
  std::vector<NodeId> degraded;          // nodes that would run on degraded_memory
  Reserve reserve;                       // after all actions
  ClusterState after;                    // after all actions
  std::vector<MigrationReport> migrations;  // the live migrations among the actions
  std::vector<ViolationReport> violations;  // after all actions
  // Only forecast_failure() sets the following fields.
  FlatSet<NodeId> down;
  std::optional<Blocker> blocked_by;  // why `unrecovered` would not be started elsewhere
  FlatMap<VmId, NodeId> unrecovered;  // VMs that would stay down, and their failed nodes
  bool quorate = true;                // the reporting node has quorum
};

// Returns the forecast if the nodes `down` fail at once and are confirmed dead, and the nodes
// `drained` are drained. Unknown and dead nodes are ignored. All fences and operations are assumed
// to succeed, but `drain_problems` lists the migrations of the drain that are known to fail.
// Temporary blockers are ignored: back-offs, start_after, parallel_starts_per_node,
// post_fence_delay, a missing quorum and `disarm`. Costs a copy of the state, usually two to four
// calls of plan_vms(), and one of reserve_of().
[[nodiscard]] Forecast forecast(const ClusterState& state, const FlatSet<NodeId>& down,
                                ClusterTime now, const FlatSet<NodeId>& drained = {});

// The same as forecast(), but with quorum and fencing (failure_model.h): the VMs of a node that
// would not be confirmed dead stay down, and nothing starts if the survivors could not act. In that
// case, or if a guaranteed VM stays down, the result is not feasible. `quorate` is whether the
// reporting node has quorum. The drain uses an `unreachable` node only if it has no other target.
// This is the forecast that users see.
[[nodiscard]] Forecast forecast_failure(const ClusterState& state, const FlatSet<NodeId>& down,
                                        ClusterTime now, const FlatSet<NodeId>& drained = {},
                                        bool quorate = true,
                                        const FlatSet<NodeId>& unreachable = {});

// Returns the ids of the named nodes, or notice::unknown_node with all unknown names.
[[nodiscard]] std::variant<FlatSet<NodeId>, Notice> nodes_named(const ClusterState& state,
                                                                const std::set<std::string>& names);

// Returns the forecast with names instead of ids. `state` is the state before the forecast.
[[nodiscard]] ForecastReport report_forecast(const ClusterState& state, const Forecast& forecast);

}  // namespace clusterd
