// Chooses the live migrations that repair violated placement rules
// (docs/design/placement.md#repairs).
//
// An affinity group moves as a unit. Groups that must move come first: those on a forbidden node,
// and those that are split. Anti-affinity is then repaired by moving as few and as small VMs as
// possible. Every target satisfies all hard constraints, so a repair causes no new violation apart
// from the split of a group in transit.
#pragma once

#include <vector>

#include "clusterd/engine/placement/scheduler/relocations.h"
#include "clusterd/engine/vm/constraints/violations.h"

namespace clusterd {

// Returns the repairs as relocations that are Chosen or have NoCandidate, and reserves their
// capacity in `input`. Slots and back-offs are left to the caller. A group is skipped if `input`
// already has a target for one of its members. If neither VM of an anti-affinity has a target, both
// are returned, although moving one of them is enough.
[[nodiscard]] std::vector<Relocation> plan_repairs(PlacementInput& input,
                                                   const std::vector<Violation>& violations);

}  // namespace clusterd
