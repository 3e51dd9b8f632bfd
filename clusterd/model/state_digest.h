// The fingerprint by which members compare their replicas (protocol S5, R29).
#pragma once

#include "clusterd/base/digest.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the hash of the state's canonical encoding at the cluster's feature level, without
// notices. Equal states have equal digests on all members, whatever their version.
[[nodiscard]] Digest state_digest(const ClusterState& state);

}  // namespace clusterd
