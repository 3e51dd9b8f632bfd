// Builds a ClusterState from configuration files and a saved `status --json`, for `clusterctl
// plan`.
//
// Without a saved status, every declared node is online and no VM runs. Nodes and VMs that appear
// only in the saved status are kept, because `clusterctl apply` would not remove them either.
#pragma once

#include <vector>

#include "clusterd/engine/placement/balance/measured_load.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/state.h"

namespace clusterd {

// The algorithm of the quorum device that a plan assumes. Source: corosync-qdevice(8).
enum class QuorumDevice : std::uint8_t { none, ffsplit, lms };

struct OfflineState {
  ClusterState state;             // complete only if no finding is an error
  std::vector<Finding> findings;  // about the configuration and the saved status
  bool votes_assumed = false;     // no saved status gave Corosync's votes
  bool fencing_assumed = false;   // no fencing is declared, so every node counts as fenceable
  MeasuredLoad load = {};         // from the saved status
};

// `declared` may contain VMs that have a size but no domain XML. `saved` may be null. With a
// `device`, or if `saved` has no votes, every node has one vote; two nodes without a device then
// use two_node.
[[nodiscard]] OfflineState offline_state(Configuration declared, const StatusReport* saved,
                                         QuorumDevice device = QuorumDevice::none);

}  // namespace clusterd
