// The part of the status that describes fault-tolerant VMs.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

// Returns VmReport::fault_tolerance for a VM that exists. It is `protected` only if the secondary
// could take over now, and the primary has recently confirmed that. `plan` is the
// current one. Cannot fail.
[[nodiscard]] std::optional<FaultToleranceReport> report_fault_tolerance(const ClusterState& state,
                                                                         const VmId& id,
                                                                         const VmPlan& plan,
                                                                         ClusterTime now);

// Returns the alarm for a running VM that is not protected, unless its first attempt to become so
// is in progress. Cannot fail.
[[nodiscard]] std::optional<Notice> fault_tolerance_alarm(const VmReport& vm);

}  // namespace clusterd
