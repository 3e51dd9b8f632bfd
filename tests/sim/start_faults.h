// Starts that fail: image locks that outlive a host, and VMs that cannot start on some nodes.
#pragma once

#include <optional>

#include "tests/sim/world.h"

namespace clusterd::sim {

class SimCluster;

// Returns the error with which a start of `vm` on `node` fails now, or nullopt if it succeeds.
[[nodiscard]] std::optional<StartError> start_fault(const SimEnv& env, VmId vm, NodeId node);

// Checks the deadlines of start retries in a settled cluster (L1). Restarts one VM while its image
// is locked, or while only one node can start it, and reports a violation if it runs too late.
void check_start_retries(SimCluster& cluster, Prng& prng);

}  // namespace clusterd::sim
