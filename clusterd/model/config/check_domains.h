// The rules for the domain XML of the declared VMs that need the whole configuration.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {

// Returns an error for each disk that one VM writes and another VM uses, unless both declare it
// shareable. Returns warnings about sizes, host devices and huge pages, which depend only on the
// declarations. `resolved` has an entry for each VM.
[[nodiscard]] std::vector<Finding> check_domains(const VmDeclarations& vms,
                                                 const std::map<std::string, ResolvedVm>& resolved);

}  // namespace clusterd
