// Changes to the state of a node that membership, fencing and operator commands have in common.
// None of these functions can fail. Node ids must be known in `state`.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether this boot is a member, or its node is in the ring with an unknown boot. Such a
// boot must not be confirmed dead (R16).
[[nodiscard]] bool may_be_in_ring(const ClusterState& state, const NodeBoot& host);

// Returns whether the node is outside the ring and its last known boot is not confirmed dead.
[[nodiscard]] bool is_absent_and_unconfirmed(const ClusterState& state, NodeId id);

// Returns whether the node is a suspect satellite whose boot is neither absent nor confirmed dead.
// Within kSatelliteTimeout, it responds again or becomes absent (R41).
[[nodiscard]] bool is_undecided(const ClusterState& state, NodeId id);
// Returns whether two "off" results would end that wait. A clean shutdown may be a reboot, and the
// fence for an earlier loss may have shown that the devices control another host (R17).
[[nodiscard]] inline bool may_fail_over_early(const ClusterState& state, NodeId id) {
  return is_undecided(state, id) && !state.nodes.at(id).clean_shutdown && !state.nodes.at(id).loss;
}
// Returns the satellites for which is_undecided() holds.
[[nodiscard]] FlatSet<NodeId> undecided_satellites(const ClusterState& state);

// Declares the node's current boot lost. `cold_start` means that it was absent at a cold start.
void mark_lost(ClusterState& state, NodeId id, bool cold_start);

// Declares these nodes lost, and opens their failover. Each must have stopped cleanly, and must be
// absent and unconfirmed.
void end_rejoin_wait(ClusterState& state, const FlatSet<NodeId>& nodes);

// Declares the nodes lost that stopped cleanly and have not rejoined within rejoin_timeout.
void expire_clean_shutdowns(ClusterState& state);

// Treats the absent nodes as at a cold start: they may be booting, so their power status is queried
// first and they are fenced only after a new startup_wait (R19). Requested fences are not delayed.
void restart_startup_wait(ClusterState& state);
// Restarts the timeouts after which a node without its daemon is fenced (R22, R23).
void restart_daemon_wait(const ClusterState& state, NodeState& node);

// Cancels a planned or running power-on, because a technician may be working on the host.
void cancel_power_on(NodeState& node);

// Ends a drain. VMs that should return to the node may do so immediately.
void end_maintenance(ClusterState& state, NodeId id);

// Ends the back-off of the VMs whose migration off a drained node has failed, because the cause may
// have gone. With `repaired`, only if that node was the source or a target, and it is tried first.
void retry_drains(ClusterState& state, std::optional<NodeId> repaired);

// Recomputes whether the view may act on VMs (ActiveView::authority, R8). Call it after a change to
// the synced members, or to what is known about absent nodes.
void update_authority(ClusterState& state);

}  // namespace clusterd
