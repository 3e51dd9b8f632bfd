// Builds the reports of `status` and `explain` from the replicated state.
#pragma once

#include <functional>
#include <vector>

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Describes the replica as it is, without the reserve and the coverage. Use report_current_status()
// for anything that is shown to users.
[[nodiscard]] StatusReport report_status(const ClusterState& state, const LocalView& local,
                                         ClusterTime now);

// These return parts of report_status(). Without a predicate, all VMs are wanted.
using VmPredicate = std::function<bool(const VmState& vm)>;
[[nodiscard]] std::vector<VmReport> report_vms(const ClusterState& state, const LocalView& local,
                                               ClusterTime now, const VmPredicate& wanted);
[[nodiscard]] std::vector<NodeReport> report_nodes(const ClusterState& state, ClusterTime now);
[[nodiscard]] std::vector<UndeclaredReport> report_undeclared(const ClusterState& state);

// Returns the VM's state, the reasons for it, and whether each node could run the VM. Returns
// nullopt if there is no VM with this name.
[[nodiscard]] std::optional<ExplainReport> explain_vm(const ClusterState& state,
                                                      const LocalView& local,
                                                      const std::string& name, ClusterTime now);

}  // namespace clusterd
