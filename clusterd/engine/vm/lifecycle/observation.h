// Stores what a node observed of a VM, and records the changes in the history.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Makes a VM that starts on `node` subject to failback, if that node is outside its first tier. The
// node is the VM's home until it runs in the first tier.
void await_first_tier(const ClusterState& state, VmState& vm, NodeId node);

// Makes `host` a holder of the VM with the given observation, dated at state.time.
void observe_vm(ClusterState& state, VmId id, VmState& vm, const NodeBoot& host,
                ObservedState observed);

// Like observe_vm, but changes only the domain state of the previous observation.
void observe_domain_state(ClusterState& state, VmId id, VmState& vm, const NodeBoot& host,
                          DomainState domain);

// Returns the VM's entry in its current failover record, or nullptr.
[[nodiscard]] VmRecovery* recovery_of(ClusterState& state, VmId id, const VmState& vm);

}  // namespace clusterd
