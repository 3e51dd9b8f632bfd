// The stored results of the continuous check of recovery plans.
#pragma once

#include <string>
#include <vector>

#include "clusterd/engine/data/offers/after_start.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the recovery site's last status of a plan, as far as this site knows it, or nullptr.
[[nodiscard]] const OfferStatus* offer_status(const ClusterState& state, const std::string& plan);

// Returns whether `status` is for the current generation, in which the home site is the standby.
[[nodiscard]] bool is_failback_status(const ClusterState& state, const std::string& plan,
                                      const OfferStatus& status);
// Returns the last status from the site that is the standby now, or nullptr.
[[nodiscard]] const OfferStatus* standby_status(const ClusterState& state, const std::string& plan);
// Returns a notice for each VM of the plan in OfferStatus::failing of that status.
[[nodiscard]] std::vector<Notice> replica_errors(const ClusterState& state,
                                                 const std::string& plan);
// Returns whether the problem concerns only a failover, or may be none at all.
[[nodiscard]] bool allows_switchover(const Notice& problem);

// Returns why the recovery site could not start the VMs of a plan as they are declared now. At the
// home site, that is what the recovery site has last reported. The age of the replicas is not
// considered. The list is empty for an unknown plan, and while the recovery site is the owner.
[[nodiscard]] std::vector<Notice> plan_problems(const ClusterState& state, const std::string& plan);

}  // namespace clusterd
