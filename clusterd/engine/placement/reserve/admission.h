// Admission control: whether a requested change may break the failover reserve (R27).
//
// The state before the change is compared with the state after it, in which the new VMs are on
// their planned nodes. A change is denied only if the reserve (reserve.h) is met before and not
// after. Recoveries, restarts and stops add no demand and are never checked.
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct VmPlan;

struct AdmissionDenial {
  Notice reason;
  bool rejects = false;  // false if it is only a warning
};

// Returns a denial or a warning for the change from `before` to `after`, or nullopt if there is
// neither. The admission mode is taken from `after`. A reserve that cannot be proven within the
// work limit counts as broken. If a node's capacity is still unknown, the result is only a warning.
// The memory margin and the comparison of uplinks reject only a change that adds or enlarges a VM.
// `plan` is the full result of plan_vms() for `after`, or null if the caller does not have it.
[[nodiscard]] std::optional<AdmissionDenial> check_admission(const ClusterState& before,
                                                             const ClusterState& after,
                                                             ClusterTime now,
                                                             const VmPlan* plan = nullptr);

// Returns the path of the changed declaration that can affect the reserve, such as "vms.web1", or
// "cluster.reserve" if there are several. Returns nullopt if only irrelevant settings differ, such
// as timers, fence devices and health checks; no admission check is needed then.
[[nodiscard]] std::optional<std::string> find_reserve_change(const Configuration& before,
                                                             const Configuration& after);

}  // namespace clusterd
