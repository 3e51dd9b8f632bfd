// Computes the change that returns the configuration to an earlier version
// (docs/design/access.md#rollbacks).
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/model/api/control.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/vm_renames.h"

namespace clusterd::ctl {

struct Rollback {
  ApplyConfiguration request;  // has only the objects that change
  std::vector<Finding> kept;   // a warning for each difference that remains

  [[nodiscard]] bool changes_nothing() const {
    return request.upsert == Declarations{} && request.deletions.empty();
  }
};

// Returns the earlier names that a rollback restores, by the current ones.
[[nodiscard]] VmRenames undone_renames(const Configuration& current, const Configuration& earlier);

// Returns the change from `current` towards `earlier`. It leaves everything as in `current` that
// locates data, grants access or replaces a fence target, and adds, deletes or starts no VM. It
// does restore fencing that was only removed. The VMs in `switched` run with other disks than they
// declare, and keep their XML. Cannot fail, but the daemon may reject it.
[[nodiscard]] Rollback plan_rollback(const Configuration& current, const Configuration& earlier,
                                     const std::set<std::string>& switched);

}  // namespace clusterd::ctl
