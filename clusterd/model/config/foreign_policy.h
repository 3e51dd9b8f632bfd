// The filter for the settings of every VM from outside the cluster: that of a restore point, and a
// standby VM (docs/design/sites.md#foreign-declarations).
#pragma once

#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the allowed settings of `foreign`. A setting that makes a host run a program, connect to
// an address, write a file or delete restore points is allowed only if `trusted` has the same one.
// A key that this function does not name is dropped. Accepts any input.
[[nodiscard]] VmPolicy filter_policy(const VmPolicy& foreign, const VmPolicy& trusted = {});

// Returns the keys that `before` sets and that differ in `after`, such as "resources" or
// "health.probes[ping]".
[[nodiscard]] std::set<std::string> dropped_keys(const VmPolicy& before, const VmPolicy& after);

}  // namespace clusterd
