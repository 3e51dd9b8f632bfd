// Describes the recoveries of VMs in the same words for events, clusterctl and the console.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/history.h"

namespace clusterd {

struct NamedRecovery {
  std::string vm;
  RecoveryState state = RecoveryState::unrecorded;
  std::optional<Duration> healthy_after{};
};

// Returns the state of a VM of `record` at the time `now`.
[[nodiscard]] RecoveryState recovery_state(const FailoverRecord& record, const VmRecovery& vm,
                                           ClusterTime now);
// Returns the VMs of `record`, with times that are counted from its ring.
[[nodiscard]] std::vector<NamedRecovery> recoveries_of(const FailoverRecord& record,
                                                       ClusterTime now);

[[nodiscard]] Notice describe_recovery(const NamedRecovery& vm);
// Returns the number of the recovered VMs and an abbreviated list, the worst and slowest first.
[[nodiscard]] Notice summarize_recoveries(std::vector<NamedRecovery> vms);

}  // namespace clusterd
