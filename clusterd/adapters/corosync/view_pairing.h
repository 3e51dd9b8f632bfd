// ViewPairing: merges the events of CPG and of the quorum service into one ordered sequence.
//
// CPG reports group changes, ring changes and messages in the group's order. Quorum is reported on
// another connection, earlier or later. A view (the daemons in the group, with their ring and its
// quorum) is announced when the quorum data for CPG's ring has arrived, and later CPG events wait
// until then. The class does no I/O and reads no clock.
//
// - A group change without a ring change (a daemon started or stopped) reuses the ring's data.
// - A ring may be replaced before its quorum data arrives. It is skipped if no message was
//   delivered in it. Otherwise it is announced as not quorate, because messages need a view.
// - A loss of quorum is reported at once, for any ring. A gain is reported only with its ring.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/ports/group.h"

namespace clusterd::corosync {

struct RingId {
  std::uint32_t node = 0;
  std::uint64_t sequence = 0;
  friend auto operator<=>(const RingId&, const RingId&) = default;
};

// `with_ring` means that a process joined or left together with its node, so a ring change follows.
enum class GroupChangeKind { within_ring, with_ring };

struct QuorumSnapshot {
  RingId ring;
  FlatSet<NodeId> nodes;
  QuorumFacts facts;
  FlatSet<NodeId> joined{};  // the nodes that were not in this node's previous ring
};

class ViewPairing {
 public:
  explicit ViewPairing(GroupMember self) : self_(self) {}

  // These three take CPG's events, in order. `parted` lists the nodes that left the ring, even if
  // they have already rejoined it.
  void group_changed(std::vector<GroupMember> members, FlatSet<NodeId> parted,
                     GroupChangeKind kind);
  void ring_changed(RingId ring, FlatSet<NodeId> nodes);
  void message(GroupMember sender, std::string bytes);
  // These two take the quorum service's events, in order.
  void quorum_known(QuorumSnapshot snapshot);
  void quorum_lost();

  // Delivers all events that are ready.
  void flush(GroupListener& listener);

  // Returns true before the first view, and while a change waits for its ring or its quorum data.
  [[nodiscard]] bool waiting() const { return views_ == 0 || view_due_ || ring_due_; }
  // Returns true if the listener still has a quorate view, although the next view is pending.
  [[nodiscard]] bool outdated() const { return views_ > 0 && waiting() && reported_.quorate; }
  // Returns true if this process is no longer a member. No further events are delivered.
  [[nodiscard]] bool gone() const { return gone_; }
  [[nodiscard]] std::uint64_t views() const { return views_; }
  [[nodiscard]] std::size_t held_bytes() const { return held_bytes_; }
  // Returns a text for the log, such as "CPG is at ring 1.2c, quorum is at 1.28".
  [[nodiscard]] std::string position() const;

 private:
  struct GroupChange {
    std::vector<GroupMember> members;
    FlatSet<NodeId> parted;
    GroupChangeKind kind = GroupChangeKind::within_ring;
  };
  struct RingChange {
    RingId ring;
    FlatSet<NodeId> nodes;
  };
  struct Message {
    GroupMember sender;
    std::string bytes;
  };

  [[nodiscard]] bool complete() const;
  [[nodiscard]] const QuorumSnapshot* snapshot_of(RingId ring) const;
  [[nodiscard]] bool superseded() const;
  [[nodiscard]] bool delivers_before_next_ring() const;
  void announce(GroupListener& listener, FlatSet<NodeId> nodes, QuorumFacts facts);
  [[nodiscard]] FlatSet<NodeId> newcomers(const FlatSet<NodeId>& nodes) const;
  void report_quorum(GroupListener& listener);
  void take(GroupListener& listener);
  void deliver(GroupListener& listener, const Message& message);

  const GroupMember self_;
  std::deque<std::variant<GroupChange, RingChange, Message>> stream_;
  std::size_t held_bytes_ = 0;
  // The current position in CPG's stream.
  std::vector<GroupMember> members_;
  std::optional<RingId> ring_;
  FlatSet<NodeId> ring_nodes_;
  bool ring_due_ = false;  // a group change awaits its ring change
  bool view_due_ = false;  // there is a change since the last announced view
  bool gone_ = false;
  std::deque<Message> early_;  // delivered between a group change and its ring change
  // The reports of the quorum service, newest last.
  std::deque<QuorumSnapshot> snapshots_;
  bool quorate_now_ = false;  // the latest report, for any ring
  // The values that were last reported to the listener.
  std::uint64_t views_ = 0;
  std::optional<RingId> reported_ring_;
  FlatSet<NodeId> reported_nodes_;
  FlatSet<NodeId> parted_;  // since the last view
  QuorumFacts reported_;
};

}  // namespace clusterd::corosync
