// The hosts of a configuration that a guest must not direct health probes to (decision 0032).
#pragma once

#include "clusterd/model/declarations.h"
#include "clusterd/model/effect.h"

namespace clusterd {

// Returns the address of every node (its name if it has none) and the host of every fence device,
// each without scheme, user, port or brackets. Host names are not resolved. Cannot fail.
[[nodiscard]] ExcludeFromProbes hosts_excluded_from_probes(const Configuration& config);

}  // namespace clusterd
