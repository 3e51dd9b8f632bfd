// Checks of the stored configuration that depend on this host's resolver and files, and that the
// daemons therefore cannot make when they apply a change.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/fence_target.h"

namespace clusterd::ctl {

// Like shared_power_targets(), but resolves the host names of the fence devices first. Blocks for
// as long as the resolver needs. A name that does not resolve is compared as text.
[[nodiscard]] std::vector<SharedTarget> resolve_shared_targets(const Configuration& config);

// Returns one message for each script probe, fence device and notify program that the daemon on
// this host refuses to run because a user other than root could modify it. `notify` may be empty.
[[nodiscard]] std::vector<std::string> untrusted_programs(const Configuration& config,
                                                          const std::string& notify);

}  // namespace clusterd::ctl
