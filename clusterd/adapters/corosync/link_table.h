// LinkTable holds the measurements of all links of this node, and decides how Corosync should use
// them (protocol rule R37). It does no I/O and reads no clock.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "clusterd/adapters/corosync/split_resolver.h"
#include "clusterd/base/time.h"

namespace clusterd::corosync {

struct LinkRemedy {
  std::set<LinkPath> replaced;       // by a better link, so that Corosync should not use them
  std::optional<std::uint32_t> mtu;  // the largest IP packet that Corosync should send
  bool leave = false;                // Corosync should use no link at all
  FlatSet<NodeId> excluded{};        // Corosync should use no link to these nodes

  friend bool operator==(const LinkRemedy&, const LinkRemedy&) = default;
};

class LinkTable {
 public:
  // `session` is a random number other than 0.
  LinkTable(NodeId self, std::uint64_t session) : self_(self), session_(session), split_(self) {}

  // Sets the links to measure, each with its MTU. The results for the remaining ones are kept.
  void set_paths(const std::map<LinkPath, std::uint32_t>& mtus);
  // Updates remedy(), and returns the probes to send. `elapsed` is the length of a round.
  [[nodiscard]] std::vector<LinkProbe> next_round(const RingFacts& ring, Duration elapsed);
  // Takes an authenticated probe. Ignores one that is not for a link of this node.
  void receive(const LinkProbe& probe);
  // Call this if this host itself has dropped incoming probes of `link`.
  void excuse_drops(std::uint8_t link);

  [[nodiscard]] const LinkRemedy& remedy() const { return remedy_; }
  // See SplitResolver::splits().
  [[nodiscard]] const std::set<NodePair>& splits() const { return split_.splits(); }
  // Returns the results of the links that respond.
  [[nodiscard]] std::map<LinkPath, PathResult> measured() const;
  // Returns whether this node has no sound link to at least two of the nodes that respond, and to
  // more than half of them.
  [[nodiscard]] bool lacks_sound_links() const;
  // Returns whether a link of this node is not sound, or another node lacks a usable link.
  [[nodiscard]] bool knows_of_faults() const;

 private:
  struct Path {
    PathMeter meter;
    std::uint32_t mtu = 0;
  };

  // Returns the grade of the best link to each node that responds.
  [[nodiscard]] FlatMap<NodeId, PathGrade> best_grades() const;
  [[nodiscard]] Reachability own_reachability() const;
  // Returns this node's report for the others, including its part in resolving a split.
  [[nodiscard]] Reachability resolve_splits(const RingFacts& ring, Duration elapsed);
  void choose_links(const RingFacts& ring);
  // Returns the other nodes if this node is at fault, and they would form a sound ring with quorum.
  [[nodiscard]] std::optional<FlatSet<NodeId>> ring_without_self(const RingFacts& ring) const;
  void decide_to_leave(const RingFacts& ring, Duration elapsed);

  NodeId self_;
  std::uint64_t session_;  // of the next new link
  std::map<LinkPath, Path> paths_;
  Reports reports_;  // of the nodes that respond
  LinkRemedy remedy_;
  SplitResolver split_;
  bool has_left_ = false;  // because of unusable links
  Duration disturbed_{0};  // how long the ring has been disturbed, less a share of the calm time
  Duration at_fault_{0};   // how long this node has been the one at fault
  Duration unneeded_{0};   // how long there has been no reason to stay out of the ring
};

}  // namespace clusterd::corosync
