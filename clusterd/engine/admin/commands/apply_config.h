// Predicts the state after a configuration change. The handler that applies the change is declared
// in apply_admin.h.
#pragma once

#include <set>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns `state` with the valid configuration `config`. It assumes that every node has already
// reported that it does not run the new VMs. The VMs in `forced` lose their recorded changes, as by
// ChangeConfiguration::force_vms.
[[nodiscard]] ClusterState with_configuration(ClusterState state, const Configuration& config,
                                              const std::set<std::string>& forced = {});

// Deletes the received plans that their home sites have deleted, with their VMs. The disks stay.
void delete_withdrawn_plans(ClusterState& state);

}  // namespace clusterd
