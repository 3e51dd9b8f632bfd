// Invented states of mirrors, for the copies of the state from which predictions are made.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Makes both copies of each declared mirror current and connected, as they are after a creation, a
// move or a repair. A copy on a dead node remains unusable. Never call it for the replica.
void assume_healthy_mirrors(ClusterState& copy);

// Makes the node's copy of a mirror from assume_healthy_mirrors() stale. The node must have a copy.
void assume_stale_copy(Mirror& mirror, NodeId node);

}  // namespace clusterd
