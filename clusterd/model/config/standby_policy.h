// The policy of a VM that another site has offered.
#pragma once

#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the policy at the recovery site, with the nodes, labels and repositories that the plan
// maps. It has no script, OCF resource or retention, and no rule about VMs outside of the plan.
// Adds to `omitted` every key that it drops or weakens, except `backup.keep`, for which the site
// has its own setting. Accepts any input.
[[nodiscard]] VmPolicy standby_policy(const VmPolicy& offered, const RecoveryPlan& plan,
                                      std::set<std::string>& omitted);

// Returns the plan by which another site has declared the VM here, or nullptr. Takes O(plans).
[[nodiscard]] const RecoveryPlan* received_plan_of(const Configuration& config,
                                                   const std::string& vm);

// Returns the retention of a VM that has this backup policy. For the VM of another site, that is
// the site's `backup_keep`, so that no offer can shorten it. Precondition: `config` is valid.
[[nodiscard]] const Retention& retention_of(const Configuration& config, const std::string& vm,
                                            const BackupPolicy& policy);

}  // namespace clusterd
