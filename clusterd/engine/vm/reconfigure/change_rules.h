// Decides which declared changes are made while a VM runs, and when
// (docs/design/devices.md#live-changes).
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the changes that the VM's only holder may make now, whether or not a task has them.
[[nodiscard]] DeclaredChanges due_changes(const ClusterState& state, const VmId& id);

// Returns whether the VM's open task changes a writable disk, so that no capture may be open.
[[nodiscard]] bool is_changing_disks(const VmState& vm);

// Returns a phrase that names the change.
[[nodiscard]] Notice describe_change(const std::string& key, const DeclaredChange& change);

// Returns all changes that the VM lacks, or none if it is not active. `now` counts only if it is
// later than the state's time.
[[nodiscard]] std::vector<DefinitionReport::Pending> report_pending_changes(
    const ClusterState& state, const VmId& id, ClusterTime now = {});

}  // namespace clusterd
