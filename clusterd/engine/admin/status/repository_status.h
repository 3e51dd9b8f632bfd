// Reports what the nodes' checks and the scans have found about a backup repository.
#pragma once

#include "clusterd/model/api/backup_report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Completes a report that has its name, apart from the series of its jobs. Cannot fail.
void report_repository_condition(const ClusterState& state, const RepositoryState& record,
                                 RepositoryReport& report);

}  // namespace clusterd
