// Applies declarations to a stored configuration, and summarizes the difference.
#pragma once

#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns `stored` with each declared object added, or replacing the whole object of the same name.
// Removes nothing and keeps the version.
[[nodiscard]] Configuration merge(const Configuration& stored, const Declarations& declared);

// Returns `config` without the objects in `deletions`. It ignores those that do not exist.
[[nodiscard]] Configuration with_deletions(Configuration config,
                                           const std::set<ObjectName>& deletions);

// Returns a summary for the history, such as "nodes.n7 added, vms.web changed". It lists at most
// eight objects and counts the others.
[[nodiscard]] Notice summarize_changes(const Configuration& before, const Configuration& after);

// Returns `config` for keeping in a Memo, which would otherwise keep all earlier ones alive.
[[nodiscard]] Configuration without_memos(Configuration config);

// Returns whether an equal VmDeclaration has the same meaning in both configurations.
[[nodiscard]] bool has_same_vm_context(const Configuration& a, const Configuration& b);

}  // namespace clusterd
