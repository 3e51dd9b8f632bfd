// A change of a few existing VMs can be planned with an excerpt of the stored configuration, which
// has only these VMs (docs/design/configuration.md#excerpts).
#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <vector>

#include "clusterd/config/change_plan.h"

namespace clusterd::config {

// Each VM of an excerpt costs one request.
inline constexpr std::size_t kMaxExcerptVms = 16;

// Returns the VMs that an excerpt for `intent` must have if they are declared, the deleted ones
// first. Returns none if the change needs the whole configuration.
[[nodiscard]] std::vector<std::string> vms_to_plan_with(const ChangeIntent& intent);

// Returns the VMs from which the disks of those in `excerpt` were cloned. A plan needs them too.
[[nodiscard]] std::set<std::string> clone_sources(const Configuration& excerpt);

// Returns whether each VM of the request is in `excerpt`, by its name or by the UUID of its XML.
[[nodiscard]] bool changes_only_vms_of(const Configuration& excerpt, const ChangeIntent& intent);

// Returns whether the whole configuration would give the same plan. `plan` is the first result of
// plan_change() for `intent`, with an excerpt that has the VMs above.
[[nodiscard]] bool is_independent_of_other_vms(const ChangePlan& plan, const ChangeIntent& intent);

}  // namespace clusterd::config
