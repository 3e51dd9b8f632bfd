// What assets/points.js needs to keep the restore points of a VM current. The state does not list
// the points, so the script reads them from the API.
#pragma once

#include <string>

#include "clusterd/model/api/report.h"

namespace clusterd::web {

// Returns "REPOSITORY:VERSION" for each declared repository, separated by blanks. The VM may have
// points in any of them, because the state does not record its former policies. A version changes
// when the cluster may have added or removed a point of the VM there, and not with the backups of
// other VMs.
[[nodiscard]] std::string point_listings(const StatusReport& status, const std::string& vm);

}  // namespace clusterd::web
