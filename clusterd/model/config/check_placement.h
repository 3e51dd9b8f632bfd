// The part of check() that finds VMs, affinity groups and anti-affinity rules that the declared
// nodes could never satisfy, even if they were empty.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {

// Returns the findings in no particular order. `vms` holds every VM of `config`, resolved. There
// are no false positives (anti_affinity.h): a node without a declared capacity counts as large
// enough for any VM. Cannot fail.
[[nodiscard]] std::vector<Finding> check_placement(const Configuration& config,
                                                   const std::map<std::string, ResolvedVm>& vms,
                                                   Purpose purpose);

}  // namespace clusterd
