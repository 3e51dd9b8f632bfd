// Formats the part of the status about disaster recovery.
#pragma once

#include <optional>
#include <string>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns the problems, followed by the tables of sites, plans and VMs.
[[nodiscard]] std::string format_disaster_recovery(const DisasterRecoveryReport& recovery,
                                                   bool colour);

// Returns one line for each plan of the whole status.
[[nodiscard]] std::string format_plan_summaries(const StatusReport& status, bool colour);

// Returns what each VM of the plan would lose in a failover to its newest recovery point or, with
// `point`, to the newest one that is not later.
[[nodiscard]] std::string format_data_loss(const RecoveryPlanReport& plan,
                                           std::optional<ClusterTime> point);

// Returns a table with the disks of each VM's newest point, or nothing if no point names its disks.
[[nodiscard]] std::string format_newest_disks(const RecoveryPlanReport& plan);

}  // namespace clusterd::ctl
