// Fence device monitoring (R17). An "off" status confirms a fence only if the device reported "on"
// during the node's current boot, so devices are queried when a node joins and then periodically.
// The members take turns, because any of them may have to execute a fence. A query needs the same
// agent, helper programs, secrets and route as a fence, so a member's first turn comes promptly.
#pragma once

#include <vector>

#include "clusterd/engine/cluster/fencing/plan_fencing.h"

namespace clusterd {

// Returns the members that may operate the fence devices of `target`, which must be a known node:
// every other synced member with quorum. Members that cannot reach a device that responds to others
// come last.
// Attempt k uses the k-th member, so that a network fault on one member cannot block fencing.
[[nodiscard]] std::vector<NodeId> fence_executors(const ClusterState& state, NodeId target);

// Adds the status queries that are due to `plan`, and updates `plan.next`. Nodes that share an
// endpoint (config/fence_endpoint.h) are queried in turn to respect its `parallel_calls`; fences
// are never delayed for this. While a fence is pending (`busy`), only unverified devices are
// queried.
void plan_device_monitoring(const ClusterState& state, ClusterTime now, bool busy, PowerPlan& plan);

// Updates DeviceStatus::failed_fence from the final statuses of a fence of the node.
void record_fence_statuses(NodeState& node, const std::map<std::string, Power>& statuses);

}  // namespace clusterd
