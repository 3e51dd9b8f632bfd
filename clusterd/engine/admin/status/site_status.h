// Reports the other sites, the recovery plans and their replicas, and raises their alarms.
//
// The age of a replica is derived from the time of its newest confirmed recovery point. A report
// that is late or absent can therefore only make a replica appear older than it is.
#pragma once

#include <vector>

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

inline constexpr Duration kCertificateWarning = std::chrono::days(30);

// Returns the replicas of all plans, in time that is linear in their number.
[[nodiscard]] std::vector<ReplicaReport> report_replicas(const ClusterState& state,
                                                         const LocalView& local, ClusterTime now);

// Returns this part of the status. A node that is not synced reports nothing as ok or reachable.
[[nodiscard]] DisasterRecoveryReport report_disaster_recovery(const ClusterState& state,
                                                              const LocalView& local,
                                                              ClusterTime now);

// Appends the alarms for `report.disaster_recovery` to `report.alarms`, the most severe first.
void report_site_alarms(const ClusterState& state, const LocalView& local, StatusReport& report);

// Completes `report.coverage` from `report.disaster_recovery` and `report.vms`.
void report_replica_coverage(StatusReport& report);

}  // namespace clusterd
