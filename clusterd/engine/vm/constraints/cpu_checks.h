// The node checks that concern the features and the vendor of CPUs (docs/design/placement.md#cpus).
#pragma once

#include <optional>

#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd::node_checks {

// Excludes a node that is known to lack a feature in the VM's `cpu_features`. Precondition: the
// facts of `host` are those of the VM's virtualization type.
[[nodiscard]] std::optional<Exclusion> check_cpu_features(const ClusterState& state,
                                                          const ResolvedVm& vm, NodeId node,
                                                          const NodeState& host, Detail detail);

// Excludes a node whose CPU cannot continue the running guest. A VM that is not active passes.
[[nodiscard]] std::optional<Exclusion> running_guest_cpu(const PlacementVm& vm,
                                                         const PlacementNode& node, Detail detail);

}  // namespace clusterd::node_checks
