// The renames of VMs within a configuration change (protocol rule V17). They take effect before
// the rest of the change, which is therefore checked and applied as for any VM that keeps its name.
#pragma once

#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/config/vm_renames.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the VMs that have another name in `next`. Below feature level 4 there are none: such a
// change deletes the old name and declares the new one.
[[nodiscard]] VmRenames renames_in(const ClusterState& state, const VmDeclarations& next);

// Gives the VMs their new names in the configuration and in the rest of the state, and records that
// in the history.
void rename_vms(ClusterState& state, const VmRenames& renames);

// Records the name of the domain with which a newly declared VM already runs, if it has another
// one. That happens when a cluster is rebuilt after a rename.
void adopt_domain_name(const ClusterState& state, const VmId& id, VmState& vm);

// Returns why VMs cannot be renamed now, and rejects each new name in `declared` that the domain of
// a renamed VM may still have. `state` has the old names.
[[nodiscard]] std::vector<Finding> check_vm_names(const ClusterState& state,
                                                  const VmRenames& renames,
                                                  const VmDeclarations& declared, Purpose purpose);

}  // namespace clusterd
