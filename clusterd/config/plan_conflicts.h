// Decides whether a change can still be made after other commands have changed the configuration.
#pragma once

#include <set>

#include "clusterd/model/api/control.h"

namespace clusterd::config {

// Removes from `request` the objects that differ between `seen` and `stored` and that it leaves as
// in `seen`, so that it does not undo the other command. With `accepts_equal`, it also removes
// those that are stored as it declares them. Returns the paths of all other objects that differ and
// that it declares or deletes: these are conflicts.
[[nodiscard]] std::set<std::string> rebase_request(ApplyConfiguration& request,
                                                   const Configuration& seen,
                                                   const Configuration& stored, bool accepts_equal);

// Returns the paths of the objects that `request` deletes, or declares otherwise than `stored`.
[[nodiscard]] std::set<std::string> changed_paths(const ApplyConfiguration& request,
                                                  const Configuration& stored);

}  // namespace clusterd::config
