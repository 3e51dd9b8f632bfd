// What LinkGuard derives from the cluster state and from a remedy (protocol rule R37).
#pragma once

#include <optional>
#include <set>

#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/model/state.h"
#include "clusterd/runtime/ring_monitor.h"

namespace clusterd::node_daemon {

// What a node has measured of its ring.
struct RingObservation {
  const RingMonitor& ring;
  const std::optional<corosync::KnetLinks>& links;  // nullopt until they could be read
  Instant now;
  bool corosync_runs = true;
  bool knows_of_faults = false;  // of any link in the cluster
  Duration ring_change{0};       // how long an ordinary change of the membership takes
  Duration removal{0};           // see RingFacts
};

// Returns the facts from which the node `self` decides whether to leave the ring.
[[nodiscard]] corosync::RingFacts ring_facts_of(const ClusterState& state, const NodeBoot& self,
                                                const RingObservation& seen);

// Returns the links whose packets the node `self` must drop to carry out the remedy.
[[nodiscard]] std::set<corosync::LinkPath> links_to_block(const corosync::KnetLinks& links,
                                                          const corosync::LinkRemedy& remedy,
                                                          NodeId self);

}  // namespace clusterd::node_daemon
