// Drift that `apply` cannot end: differences between the files and the VMs that remain although the
// stored configuration equals the files (docs/design/configuration.md#drift).
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/model/config/check.h"

namespace clusterd::config {

// Sets VmDeclaration::filled_with of the VMs in `files`, which generate_domains() has completed.
// For the VMs in `accepted`, the declared data counts as delivered. Returns an error for each name
// in `accepted` that `files` lack.
[[nodiscard]] std::vector<Finding> record_first_boot_data(Declarations& files,
                                                          const Configuration& stored,
                                                          const std::set<std::string>& accepted);

// Returns a warning for each image, `from` and cloud-init data of `files` that cannot reach its
// guest, and for each VM of `files` whose `state` a command or its guest has overridden. Call it
// after record_first_boot_data(). `status` may be empty, and then only the former are found.
[[nodiscard]] std::vector<Finding> find_drift(const Declarations& files,
                                              const Configuration& stored,
                                              const StatusReport& status);

}  // namespace clusterd::config
