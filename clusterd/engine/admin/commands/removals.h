// Finds the objects, devices, fencing, protection and reserve that a configuration change takes
// away. Each of these removals needs a confirmation by its name (R25).
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/model/api/review.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns what the valid configuration `next` removes from the cluster, each with the change that
// has added it, if that is known. `forced` is ChangeConfiguration::force_vms. Cannot fail.
[[nodiscard]] std::vector<Removal> find_removals(const ClusterState& state,
                                                 const Configuration& next,
                                                 const std::set<std::string>& forced = {});
// The same for two versions of the configuration, without the changes that have added anything.
[[nodiscard]] std::vector<Removal> find_removals(const Configuration& before,
                                                 const Configuration& after);

// Returns an error for each removal that `change`, which results in `next`, has not confirmed.
[[nodiscard]] std::vector<Finding> check_removals(const ClusterState& state,
                                                  const Configuration& next,
                                                  const ChangeConfiguration& change);

// Records that the user `by` adds what `next` has and state.config lacks. Call it before `next` is
// installed.
void record_additions(ClusterState& state, const Configuration& next, const std::string& by);

}  // namespace clusterd
