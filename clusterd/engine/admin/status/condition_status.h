// Reports the conditions of the nodes (R36) and their alarms.
#pragma once

#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the conditions of a node, or none unless it is a synced member. Cannot fail.
[[nodiscard]] std::vector<ConditionReport> report_conditions(const ClusterState& state, NodeId id);

// Adds the alarms for the conditions in `report.nodes`, except for faults that have an alarm of
// their own. `report.vms` must be complete. Cannot fail.
void report_condition_alarms(const ClusterState& state, StatusReport& report);

}  // namespace clusterd
