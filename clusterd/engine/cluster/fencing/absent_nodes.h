// What follows when a node ceases to be a member: its daemon is down (R22), it was shut down
// cleanly and may still rejoin, or it is lost. None of these functions can fail.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// Counts a loss or an unannounced reboot. Too many within an hour put the node in quarantine.
void note_unclean_exit(ClusterState& state, NodeId id);

// Classifies the nodes that are not members of ClusterState::view, which has replaced `before`.
// Returns the newly lost nodes.
[[nodiscard]] FlatSet<NodeId> classify_absent_nodes(ClusterState& state, const ActiveView& before,
                                                    bool cold_start);

// Makes these satellites absent, and opens the failover of those that are then lost (R41).
void remove_satellites(ClusterState& state, const FlatSet<NodeId>& satellites);

}  // namespace clusterd
