// Determines what becomes of the violated placement rules (constraints/violations.h).
#pragma once

#include <optional>
#include <vector>

#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/model/api/migration_report.h"

namespace clusterd {

// Returns all violations with the state of their repair, sorted by the name of the VM and by rule.
// `plan` is the result of plan_vms() for `state`.
[[nodiscard]] std::vector<ViolationReport> report_violations(const ClusterState& state,
                                                             const VmPlan& plan);

// Returns the state after all possible repairs, including the migrations that make room for them.
// Returns nullopt, after one walk over the VMs, if no rule is violated.
[[nodiscard]] std::optional<ClusterState> after_repairs(const ClusterState& state, ClusterTime now);

// Returns the state after the migrations that make room for waiting starts, or nullopt if there are
// none. A migration that is already making room counts as complete. `plan` is the result of
// plan_vms() for `state`, or null if the caller does not have it.
[[nodiscard]] std::optional<ClusterState> after_making_room(const ClusterState& state,
                                                            ClusterTime now,
                                                            const VmPlan* plan = nullptr);

}  // namespace clusterd
