// Checks of the stored configuration that depend on this host's resolver and files, and that the
// daemons therefore cannot make when they apply a change.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/config/fence_target.h"

namespace clusterd::ctl {

// Like shared_power_targets(), but resolves the host names of the fence devices first. Blocks for
// as long as the resolver needs. A name that does not resolve is compared as text.
[[nodiscard]] std::vector<SharedTarget> resolve_shared_targets(const Configuration& config);

// Returns a notice for each script probe, fence agent and notify program that the daemon on this
// host does not run because a user other than root could modify it. `notify` may be empty.
[[nodiscard]] std::vector<Notice> find_untrusted_programs(const Configuration& config,
                                                          const std::string& notify);

}  // namespace clusterd::ctl
