// What a node knows about the ring apart from its probes, for the decisions of protocol rule R37.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <set>

#include "clusterd/adapters/corosync/path_meter.h"
#include "clusterd/base/time.h"

namespace clusterd::corosync {

// How long a node stays out of the ring after the reason has gone.
inline constexpr Duration kRejoinDelay{5000};

// One link to one other node.
struct LinkPath {
  NodeId node;
  std::uint8_t link = 0;

  friend auto operator<=>(const LinkPath&, const LinkPath&) = default;
};

// The latest report of each node.
using Reports = std::map<NodeId, Reachability>;

struct RingFacts {
  FlatMap<NodeId, std::uint32_t> votes;  // of all nodes
  std::uint32_t device_votes = 0;        // that a quorum device casts
  std::uint32_t quorum = 0;              // the votes that quorum needs; 0 if unknown
  bool corosync_runs = true;
  std::set<LinkPath> connected;  // by knet; a firewall may pass only the probes
  FlatSet<NodeId> unreachable;   // by knet, on all links
  FlatSet<NodeId> members;       // of this node's ring, with or without a daemon
  std::uint32_t vms = 0;         // that a fence of this node would stop
  bool has_only_copy = false;    // of a mirror, so that its VM could not start on another node
  FlatSet<NodeId> unwritable;    // members that cannot write their state, and so recover no VM
  bool late = false;             // this node's messages take unusually long
  bool may_leave = false;        // by the configuration, and the cluster is armed
  bool weighs_vms = false;       // all daemons compare the numbers of VMs in a tie
  Duration tolerance{0};         // how long the ring may be disturbed before this node acts
  Duration removal{0};           // Corosync's token timeout plus its consensus timeout

  // Returns whether a ring of the nodes in the set or map `nodes` would have quorum. They must be a
  // majority by themselves, because a quorum device may decide otherwise.
  template <class Nodes>
  [[nodiscard]] bool has_quorum(const Nodes& nodes) const {
    std::uint64_t all = 0;
    std::uint64_t present = 0;
    for (const auto& [node, count] : votes) {
      all += count;
      if (nodes.contains(node)) present += count;
    }
    return 2 * present > all && present + device_votes >= quorum;
  }
  // Returns whether the cluster has two nodes, and `node` could continue without the other one.
  [[nodiscard]] bool suffices_in_pair(NodeId node) const {
    return votes.size() == 2 && votes.contains(node) && quorum != 0 &&
           votes.at(node) + device_votes >= quorum;
  }
};

}  // namespace clusterd::corosync
