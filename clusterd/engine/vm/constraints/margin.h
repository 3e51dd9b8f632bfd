// The memory margin: what a host needs for itself and for each QEMU process.
//
// The reserve counts only on the memory outside the margin, and placement prefers it. The margin is
// no constraint, so a VM that has no other room still uses it. `apply` must not depend on it.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the margin of the node, in the bytes of its offer, that is, after overcommit. It is zero
// if the node has reported none, or if its declared capacity leaves half of its memory unused.
// `host` omits what the declarations keep free already, and is zero if `host_reserved` has memory.
[[nodiscard]] MemoryMargin margin_of(const ClusterState& state, const NodeState& node);

// Returns the largest `host` and the largest `per_vm` among all nodes. Takes O(nodes).
[[nodiscard]] MemoryMargin largest_margin(const ClusterState& state);

}  // namespace clusterd
