// Derives the state of one VM, and the reason for it, from the replicated state.
#pragma once

#include <map>
#include <optional>

#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/vm/health/correlated_failures.h"
#include "clusterd/engine/vm/health/io_errors.h"
#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

// What the cluster will do with its VMs next. It is computed once and shared by all VM reports.
struct VmOutlook {
  VmOutlook(const ClusterState& state, ClusterTime now)
      : plan(plan_vms(state, now)), health(state, now), disks(state, now) {}

  VmPlan plan;
  HealthBlockers health;
  IoErrorBlockers disks;
  std::map<NodeId, std::optional<Notice>> storage_fences;  // results of describe_storage_fence()
};

// Returns both reasons as one notice, the only one that is present, or nullopt.
[[nodiscard]] std::optional<Notice> join_reasons(std::optional<Notice> first,
                                                 std::optional<Notice> second);

// Returns why the operation was started.
[[nodiscard]] Notice operation_cause(const ClusterState& state, const VmState& vm,
                                     const VmOperation& operation);

// Returns the report of the VM, without `rto` and the downtimes.
[[nodiscard]] VmReport report_vm(const ClusterState& state, const LocalView& local, const VmId& id,
                                 VmOutlook& outlook, ClusterTime now);

// Returns whether a pending VM has waited for more than a minute and is not about to start. Returns
// false while the cluster starts no VM at all, which is reported separately.
[[nodiscard]] bool is_start_overdue(const ClusterState& state, const VmId& id,
                                    const VmOutlook& outlook, ClusterTime now);

}  // namespace clusterd
