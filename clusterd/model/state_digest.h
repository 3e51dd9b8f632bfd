// The fingerprint by which members compare their replicas (protocol S5, R29).
#pragma once

#include <cstdint>

#include "clusterd/base/digest.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the hash of the state's canonical encoding at the cluster's feature level, without
// notices. Equal states have equal digests on all members, whatever their version.
[[nodiscard]] Digest state_digest(const ClusterState& state);

// Returns the same kind of hash for the parts that decide where a VM may run: the view, the nodes
// and the state of the VMs. Its cost does not depend on the number of VMs if their table is
// settled.
[[nodiscard]] Digest safety_digest(const ClusterState& state);

// Returns the same kind of hash for one VM.
[[nodiscard]] Digest vm_digest(const VmId& id, const VmState& vm, std::uint32_t feature_level);

}  // namespace clusterd
