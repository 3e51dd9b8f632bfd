// The cluster's own hosts, which health probes must never contact even if a guest reports their
// address as its own (docs/design/health.md#guest-addresses).
#pragma once

#include "clusterd/model/config/declarations.h"
#include "clusterd/model/vm/health.h"

namespace clusterd {

// Returns the address of every node (its name if it has none) and the host of every fence device,
// each without scheme, user, port or brackets. Host names are not resolved. Cannot fail.
[[nodiscard]] ExcludeFromProbes hosts_excluded_from_probes(const Configuration& config);

}  // namespace clusterd
