// The default fence of a node whose daemon does not return (R22). It rests on a census by that
// node's clusterd-heartbeat, and happens only if something waits and no working guest would end.
#pragma once

#include <optional>

#include "clusterd/engine/cluster/fencing/daemon_down.h"

namespace clusterd {

// How long systemd may try to restart the daemon before its node is fenced.
inline constexpr Duration kDaemonRestartWait{60000};
// A census permits a fence only for this long after it was requested.
inline constexpr Duration kCensusLifetime{10000};
// How long censuses must agree. A guest has no process for a moment during `virsh snapshot-revert`,
// and the hook records an external migration only after the process has ended.
inline constexpr Duration kCensusAgreement{30000};

// Returns whether a census of the node could lead to its fence.
[[nodiscard]] bool needs_census(const ClusterState& state, NodeId node);

// Returns the latest census of the node since the wait for its daemon began, or nullptr.
[[nodiscard]] const CensusRecord* current_census(const NodeState& node);

// Returns whether the node is in the ring without its daemon, and is the receiving node of a plan.
[[nodiscard]] bool is_absent_receiver(const ClusterState& state, NodeId node);

// Returns whether a census has shown that nothing on the node can still write for its daemon (D6).
// That holds until a daemon joins, because none begins to write outside the view.
[[nodiscard]] bool have_writers_ended(const NodeState& node);

// Returns the fence that the latest census permits. Returns nullopt if there is no census, if a
// guest may work, or if nothing waits. `blocked_by` has only the reasons that are particular to
// this fence, and not the age of the census.
[[nodiscard]] std::optional<PendingFence> census_fence(const ClusterState& state, NodeId node);

}  // namespace clusterd
