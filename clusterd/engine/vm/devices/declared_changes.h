// Finds the declared changes that the run of a VM lacks, and keeps VmState::live up to date.
#pragma once

#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns how the next start would differ from the current or last run. It omits the devices that
// have a recorded change, unless they were ejected. A change with equal sides concerns only the
// settings or the size.
[[nodiscard]] DeclaredChanges declared_changes(const ClusterState& state, const VmState& vm);

// Recomputes LiveChanges::pending, and forgets the failures of changes that are no longer declared.
void update_pending_changes(const ClusterState& state, VmState& vm);

// Call this before the declared domain `after` replaces `before`.
void follow_settings(VmState& vm, const DomainFacts& before, const DomainFacts& after);

// Call this for each reported change of a device. `found` is nullptr if the device is gone. Returns
// true if the cluster has caused the change, so that the next start need not repeat it.
[[nodiscard]] bool settle_attempt(VmState& vm, const std::string& key,
                                  const DeviceSignature* found);

// Returns the size that the guest has, or may get from a change that has begun.
[[nodiscard]] Resources possible_size(const VmState& vm);

// Returns the larger memory and the larger number of vCPUs.
[[nodiscard]] Resources larger_size(const Resources& a, const Resources& b);

// Counts the VM with the larger of its possible size and that of its next start.
void update_counted_size(const ClusterState& state, VmState& vm);

}  // namespace clusterd
