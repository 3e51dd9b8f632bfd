// Which plans and members the state has. Both outlive their declarations until the other site can
// no longer start them: otherwise a failover there would be unknown here.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Adds the declared plans and members that the state lacks.
void add_declared_members(ClusterState& state);
// Removes what is neither declared nor known to the other site, possibly the whole plan. `answered`
// means that the other site's view has been sent since the last cold start of both sites.
void remove_undeclared_members(ClusterState& state, const std::string& name, bool answered);
// Keeps what has left a plan from running at both sites: a held VM that is deleted is held again
// when it is declared. Call it after remove_undeclared_members().
void follow_departures(ClusterState& state);
// Call it at a cold start. Holds the VMs in PeerState::former_members, because the other site may
// have failed over meanwhile. A guest that has kept running proves that this site was not down.
void hold_former_members(ClusterState& state);
// Returns whether `site` may have a plan of which this site is, or was, the owner.
[[nodiscard]] bool may_fail_over(const ClusterState& state, const std::string& site);

// Returns the errors of a configuration change that follow from the ownership of plans.
[[nodiscard]] std::vector<Finding> check_plan_changes(const ClusterState& state,
                                                      const Configuration& next);

// Returns whether the home site has deleted this received plan, and it can be deleted here.
[[nodiscard]] bool is_withdrawn(const ClusterState& state, const std::string& name);

}  // namespace clusterd
