// The automatic restore tests of VMs without `test_every`.
//
// Such a test reads the data of the newest point for a limited time, and boots a copy if the guest
// has proven a check. No operator has asked for it, so it fails only on evidence against the point.
#pragma once

#include <algorithm>
#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// The first feature level that has automatic tests, and records what jobs have read back.
inline constexpr std::uint32_t kAutoTestLevel = 4;

// Returns the interval of the policy's automatic tests, or 0 if it has none.
[[nodiscard]] Duration auto_test_interval(const ClusterState& state, const BackupPolicy& policy);

// Returns when the VM's next automatic test is due, regardless of failures and of its window, or
// nullopt if none is scheduled. Each VM has a fixed moment in the interval, which spreads the load.
[[nodiscard]] std::optional<ClusterTime> auto_test_due(const ClusterState& state, const VmId& vm,
                                                       const BackupPolicy& policy);

// Returns the VM's health policy with only the checks that an automatic test runs in a copy.
// Returns nullopt if there are none.
[[nodiscard]] std::optional<HealthPolicy> auto_test_checks(const ClusterState& state,
                                                           const VmId& vm);

// Returns how many automatic tests the repository runs at a time.
[[nodiscard]] inline std::uint32_t auto_test_slots(const Repository& repository) {
  return std::max(repository.parallel_jobs / 2, 1U);
}

// Returns how long a test reads data: `test_timeout`, or less if the repository has many VMs.
[[nodiscard]] Duration auto_test_read_time(const ClusterState& state, const BackupPolicy& policy);

// Returns from when a due test goes without its copy if no node can run one. Returns nullopt while
// an earlier copy has failed, because only another copy can end that alarm.
[[nodiscard]] std::optional<ClusterTime> copy_awaited_until(const ClusterState& state,
                                                            const VmId& vm);

// Returns the result of an automatic test without the failures that isolation can explain. Call it
// before the result is recorded.
[[nodiscard]] BackupResult evaluate_auto_test(const ClusterState& state, const BackupTask& task,
                                              BackupResult result);

// Returns whether an automatic test could not run, which is no evidence against the point.
[[nodiscard]] bool is_inconclusive(const BackupOutcome& failure);

}  // namespace clusterd
