// Reduces the policy of a VM that another site has offered.
#pragma once

#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the policy at the recovery site. It has no script, OCF resource or backup, and no rule
// about nodes or about VMs outside of the plan. Adds to `omitted` every key that it drops or
// changes. Accepts any input.
[[nodiscard]] VmPolicy standby_policy(const VmPolicy& offered, const RecoveryPlan& plan,
                                      std::set<std::string>& omitted);

}  // namespace clusterd
