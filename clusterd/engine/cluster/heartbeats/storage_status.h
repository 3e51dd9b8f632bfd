// Storage heartbeats in the status report.
#pragma once

#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the status of each storage with heartbeats that the node provides. A storage counts as
// healthy until the node reports otherwise.
[[nodiscard]] std::vector<NodeReport::Storage> report_storages(const ClusterState& state,
                                                               NodeId node);

// Adds an alarm for each storage problem of a synced member. `report.nodes` must be complete.
void report_storage_alarms(const ClusterState& state, StatusReport& report);

}  // namespace clusterd
