// Checks that the guests of a change get the accounts and the addresses that are declared.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::config {

// Examines the VMs of `files` that generate_domains() has completed. A problem is an error if the
// change introduces it. It is a warning if the VM already has its seed disk, or its address, in
// `stored` or `storage`, or is among the `adopted` VMs, which exist but are not stored.
[[nodiscard]] std::vector<Finding> check_guests(const Declarations& files,
                                                const Configuration& stored = {},
                                                const std::set<ObjectName>& deletions = {},
                                                const StorageReport& storage = {},
                                                const std::set<std::string>& adopted = {});

}  // namespace clusterd::config
