// SplitResolver ends a partial split, in which two nodes cannot reach each other but both reach the
// rest (protocol rule R37). Corosync alone then forms new rings forever, and drops either node. The
// nodes that reach both sides choose one, which leaves the ring, and keep it out until the repair.
// The resolver does no I/O and reads no clock.
#pragma once

#include <set>
#include <utility>

#include "clusterd/adapters/corosync/ring_facts.h"

namespace clusterd::corosync {

// Two nodes, the lower id first.
using NodePair = std::pair<NodeId, NodeId>;

class SplitResolver {
 public:
  explicit SplitResolver(NodeId self) : self_(self) {}

  // Call this once in each round, whose length is `elapsed`. `nodes` has the reports of the nodes
  // that respond, and that of this node. `silence` is the time since the latest of this node's
  // severed connections last carried a probe.
  void update(const Reports& nodes, const RingFacts& ring, Duration elapsed, Duration silence);

  // Returns the value for Reachability::excluded.
  [[nodiscard]] const Exclusions& excluded() const { return excluded_; }
  // Returns the nodes whose links this node must block.
  [[nodiscard]] FlatSet<NodeId> blocked() const;
  // Returns whether this node must block all its links.
  [[nodiscard]] bool is_isolated() const { return isolated_; }
  // Returns the pairs that are known not to reach each other. A node that has merely failed is in
  // none of them.
  [[nodiscard]] const std::set<NodePair>& splits() const { return splits_; }

 private:
  [[nodiscard]] Exclusions choose(Reports nodes, const RingFacts& ring) const;
  void update_blocks(const Reports& nodes, const RingFacts& ring, const Exclusions& chosen);
  [[nodiscard]] bool must_leave(const Reports& nodes, const RingFacts& ring) const;
  void update_splits(const Reports& nodes);

  NodeId self_;
  Exclusions excluded_;
  Exclusions blocked_;
  bool isolated_ = false;
  std::set<NodePair> splits_;
  FlatSet<NodeId> unreachable_;  // in the previous round
  Duration settling_{0};         // until knet can be expected to have connected all working links
  Duration late_{0};             // how long this node's messages have been late
  Duration unneeded_{0};         // how long no node has excluded this one
};

}  // namespace clusterd::corosync
