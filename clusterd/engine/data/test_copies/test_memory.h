// The memory rule for the copies of restore tests and plan tests. A test begins only if its copies
// fit beside the node's VMs and other copies. The scheduler does not count copies, so that a test
// never keeps a VM from starting (D7). Instead, the node ends its tests. Sizes are in bytes.
#pragma once

#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// Returns the VMs that a failover would start, the most important one first.
[[nodiscard]] std::vector<VmId> vms_under_test(const ClusterState& state, const std::string& plan);
// Returns the memory that the copies of those VMs need.
[[nodiscard]] std::uint64_t memory_of_plan_test(const ClusterState& state, const std::string& plan);
// Returns the memory that the node's VMs and its running tests leave for another test.
[[nodiscard]] std::uint64_t memory_for_new_copies(const ClusterState& state, NodeId node);
// Returns whether this node's copies no longer fit while any VM has an operation, such as a start.
[[nodiscard]] bool copies_must_yield(const StepContext& context);

// Returns the memory that the copy of an automatic test leaves to the host and its QEMU processes.
[[nodiscard]] std::uint64_t margin_of_auto_copy(const ClusterState& state, NodeId node);

}  // namespace clusterd
