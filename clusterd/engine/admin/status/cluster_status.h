// Builds the reports of `status` and `explain` from the replicated state.
#pragma once

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Describes the replica as it is, without the reserve and the coverage. Use report_current_status()
// for anything that is shown to users.
[[nodiscard]] StatusReport report_status(const ClusterState& state, const LocalView& local,
                                         ClusterTime now);

// Returns the VM's state, the reasons for it, and whether each node could run the VM. Returns
// nullopt if there is no VM with this name.
[[nodiscard]] std::optional<ExplainReport> explain_vm(const ClusterState& state,
                                                      const LocalView& local,
                                                      const std::string& name, ClusterTime now);

}  // namespace clusterd
