// Membership and replication: views, their log entries, and the events of the Corosync group.
#pragma once

#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The position of a replica in the log (R9). `chain` is a hash of all entries, so it distinguishes
// two histories of the same length.
struct Position {
  Epoch committed;  // the latest epoch of this history that reached Authority::committed
  Epoch epoch;
  LogIndex index;
  Digest chain;

  CLUSTERD_FIELDS(s.committed, s.epoch, s.index, s.chain);
  friend bool operator==(const Position&, const Position&) = default;
};

enum class MemberPhase : std::uint8_t {
  joining,  // lacks the view's state; it executes nothing, and no member waits for it
  synced,
  demoted,     // stopped acknowledging; it keeps its VMs and gets none until its daemon restarts
  unwritable,  // cannot write its state; it only keeps its VMs and renews watchdog leases (R11)
};
constexpr MemberPhase enum_last(MemberPhase) {
  return MemberPhase::unwritable;
}

// One daemon in the active view.
struct Member {
  BootId boot;
  Incarnation incarnation;
  MachineId machine;
  MemberPhase phase = MemberPhase::joining;
  bool inventory_done = false;      // has reported all managed domains on its node (R10)
  std::uint32_t feature_level = 1;  // the highest level that its daemon supports

  CLUSTERD_FIELDS(s.boot, s.incarnation, s.machine, s.phase, s.inventory_done, s.feature_level);
  friend bool operator==(const Member&, const Member&) = default;
};

// What a view may do (protocol R8).
enum class Authority : std::uint8_t {
  restricted,  // may only install views, fence and accept reports
  pending,     // the same, until every synced member has the view on disk (R8)
  committed,   // may do everything
};
constexpr Authority enum_last(Authority) {
  return Authority::committed;
}

// The voters and the satellites of a view, as pairs of a NodeId and a Member in the order of their
// ids. It has no size(), because no majority, lease or acknowledgement may count a satellite.
class AllMembers {
  using Map = FlatMap<NodeId, Member>;

 public:
  class Iterator {
   public:
    using value_type = Map::value_type;
    using difference_type = std::ptrdiff_t;

    Iterator() = default;
    Iterator(const Map& voters, const Map& satellites)
        : voters_(voters.begin(), voters.end()),
          satellites_(satellites.begin(), satellites.end()) {}

    const value_type& operator*() const { return (is_at_voter() ? voters_ : satellites_).front(); }
    Iterator& operator++() {
      auto& rest = is_at_voter() ? voters_ : satellites_;
      rest = rest.subspan(1);
      return *this;
    }
    void operator++(int) { ++*this; }
    bool operator==(std::default_sentinel_t) const {
      return voters_.empty() && satellites_.empty();
    }

   private:
    [[nodiscard]] bool is_at_voter() const {
      return satellites_.empty() || (!voters_.empty() && voters_[0].first < satellites_[0].first);
    }

    std::span<const value_type> voters_;
    std::span<const value_type> satellites_;
  };

  AllMembers(const Map& voters, const Map& satellites) : first_(voters, satellites) {}

  [[nodiscard]] Iterator begin() const { return first_; }
  [[nodiscard]] std::default_sentinel_t end() const { return {}; }

 private:
  Iterator first_;
};

// The voters that the latest InstallView installed, and the satellites that are attached to them.
struct ActiveView {
  FlatMap<NodeId, Member> voters;
  // Nodes in the ring, and satellites that respond, without a daemon; they are not lost (R22).
  FlatSet<NodeId> daemon_down;
  FlatMap<NodeId, std::uint32_t> votes;  // Corosync's nodelist
  std::uint32_t device_votes = 0;        // the votes that a quorum device currently casts
  bool wait_for_all = false;             // enabled on every member
  Authority authority = Authority::restricted;
  FlatMap<NodeId, Member> satellites = {};  // no node is in both this and `voters`

  // Returns the members of both kinds. The result is valid until a member is added or removed.
  [[nodiscard]] AllMembers members() const { return {voters, satellites}; }
  // Returns a member of either kind, or nullptr.
  [[nodiscard]] const Member* find(NodeId id) const {
    if (const auto voter = voters.find(id); voter != voters.end()) return &voter->second;
    const auto satellite = satellites.find(id);
    return satellite == satellites.end() ? nullptr : &satellite->second;
  }
  // Both return a member of either kind, and throw std::out_of_range if the node is none.
  [[nodiscard]] const Member& member(NodeId id) const {
    return (satellites.contains(id) ? satellites : voters).at(id);
  }
  [[nodiscard]] Member& member(NodeId id) {
    return (satellites.contains(id) ? satellites : voters).at(id);
  }
  // Makes a node of either kind absent.
  void remove(NodeId id) {
    voters.erase(id);
    satellites.erase(id);
    daemon_down.erase(id);
  }

  CLUSTERD_FIELDS(s.voters, s.daemon_down, s.votes, s.device_votes, s.wait_for_all, s.authority,
                  s.satellites);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 3 ? 6 : 7; }
  friend bool operator==(const ActiveView&, const ActiveView&) = default;
};

// The daemon has stopped cleanly and left its VMs running (R22). A node that is outside the ring at
// `deadline` is declared lost, unless it is fully drained.
struct CleanShutdown {
  BootId boot;
  ClusterTime deadline;

  CLUSTERD_FIELDS(s.boot, s.deadline);
  friend bool operator==(const CleanShutdown&, const CleanShutdown&) = default;
};

enum class StoreCondition : std::uint8_t {
  blank,  // never initialized
  intact,
  state_lost,  // lost acknowledged data; joins empty and cannot make a state trusted (R10, R11)
  unwritable,  // whatever it contains, it cannot be used until the disk is repaired (R11)
};
constexpr StoreCondition enum_last(StoreCondition) {
  return StoreCondition::unwritable;
}

// Sent by every member after every Corosync configuration change.
struct Hello {
  std::string name;   // from Corosync's nodelist
  ClusterId cluster;  // nil if the store is blank
  MachineId machine;
  BootId boot;
  std::uint32_t feature_level = 1;  // the highest level that this daemon supports
  Position position;
  bool in_last_view = false;  // it was a synced member of the last view in its own state (R9)
  StoreCondition condition = StoreCondition::blank;
  bool continuously_quorate = false;  // no partition can have acted without this daemon (R10)
  bool accepted = true;  // false if this history is untrusted and no operator has accepted it
  bool wait_for_all = false;
  bool has_protected_domains = false;  // the node has protected domains, which prevents a bootstrap
  OpId last_trusted;                   // ClusterState::untrusted_after; zero if that is empty

  CLUSTERD_FIELDS(s.name, s.cluster, s.machine, s.boot, s.feature_level, s.position, s.in_last_view,
                  s.condition, s.continuously_quorate, s.accepted, s.wait_for_all,
                  s.has_protected_domains, s.last_trusted);
};

// Corrects the sender's Hello after a reload of corosync.conf, which causes no new view.
struct AmendHello {
  bool wait_for_all = false;

  CLUSTERD_FIELDS(s.wait_for_all);
};

// Reports how far the sender has applied and fsynced the log in this epoch. Effects on all nodes
// wait for these acknowledgements (R1, R11).
struct Ack {
  LogIndex applied;
  LogIndex durable;
  LogIndex digest_at;  // a multiple of 64; 0 if there is no digest yet
  Digest digest;       // the digest of the whole state at `digest_at` (R29)

  CLUSTERD_FIELDS(s.applied, s.durable, s.digest_at, s.digest);
};

// The whole state as it was at the delivery of the SnapshotBarrier with this `mark`.
struct Snapshot {
  std::uint64_t mark = 0;
  std::string state;  // canonical encoding of ClusterState

  CLUSTERD_FIELDS(s.mark, s.state);
};

struct Bootstrap {
  ClusterId cluster;
  std::string name;

  CLUSTERD_FIELDS(s.cluster, s.name);
};

// The only log entry that installs a view (R3). `members` lists exactly the process group's nodes.
struct InstallView {
  Epoch epoch;  // opening_epoch(), or next_epoch() if `admits_late_members`
  FlatMap<NodeId, Member> members;
  FlatMap<NodeId, std::string> names;  // the whole nodelist
  FlatSet<NodeId> daemon_down;
  FlatMap<NodeId, std::uint32_t> votes;
  std::uint32_t device_votes = 0;
  bool wait_for_all = false;
  bool trusted = false;     // no absent node can have a newer state (R10)
  bool cold_start = false;  // no member was continuously quorate
  // Follows an InstallView of the same Corosync view, and adds members whose Hello arrived late.
  bool admits_late_members = false;
  std::optional<Bootstrap> bootstrap;
  ClusterTime ring;                 // when the sender received this view from Corosync
  std::uint32_t feature_level = 1;  // the level in use from this entry on

  CLUSTERD_FIELDS(s.epoch, s.members, s.names, s.daemon_down, s.votes, s.device_votes,
                  s.wait_for_all, s.trusted, s.cold_start, s.admits_late_members, s.bootstrap,
                  s.ring, s.feature_level);
};

// Log entry that announces a clean shutdown of the sender's daemon (R22).
struct Leave {
  BootId boot;

  CLUSTERD_FIELDS(s.boot);
};

// Log entry that marks the position at which a snapshot for joining members is taken (R12).
struct SnapshotBarrier {
  std::uint64_t mark = 0;

  CLUSTERD_FIELDS(s.mark);
};

// Log entry: the sender has installed a snapshot and caught up with the log (R12).
struct Synced {
  LogIndex index;
  Digest chain;

  CLUSTERD_FIELDS(s.index, s.chain);
};

// Log entry that demotes a member that lags or has diverged, so that effects stop waiting for it.
struct Demote {
  NodeId node;
  Incarnation incarnation;
  Notice reason;

  CLUSTERD_FIELDS(s.node, s.incarnation, s.reason);
};

// Log entry: every synced member has the pending view on disk, so its epoch is committed (R8).
struct CommitView {
  CLUSTERD_FIELDS();
};

// Log entry that advances ClusterTime in an idle cluster, so that timeouts can expire (R15).
struct Tick {
  // If set, the sender reports the result of this fence only after all members have acknowledged
  // the entry. A member that the fence powered off by mistake cannot, so its loss is logged first
  // (R17).
  OpId fence;
  // The number of reads of stopped VMs that the sender had completed. They count once all members
  // have acknowledged the entry (D2).
  std::uint64_t reads = 0;

  CLUSTERD_FIELDS(s.fence, s.reads);
};

// One process in the group. Two runs of a daemon on one node differ in `process`.
struct GroupMember {
  NodeId node;
  std::uint32_t process = 0;

  CLUSTERD_FIELDS(s.node, s.process);
  friend auto operator<=>(const GroupMember&, const GroupMember&) = default;
};

// Corosync's votequorum status. Read with each view, and reported again when it changes.
struct QuorumFacts {
  bool quorate = false;
  FlatMap<NodeId, std::uint32_t> votes;  // the whole nodelist
  FlatMap<NodeId, std::string> names;    // the whole nodelist
  std::uint32_t device_votes = 0;        // the votes that a quorum device currently casts
  bool wait_for_all = false;             // enabled on this node
  std::uint32_t device_max_votes = 0;    // the votes that the device gives to its chosen partition
  std::uint32_t quorum = 0;              // votes needed; includes two_node and expected_votes
  bool device_needs_half = false;        // the device's algorithm is ffsplit
  // corosync-qdevice has no connection to its server. With the algorithm lms it still casts its
  // votes, but withdraws them at the next membership change.
  bool device_disconnected = false;

  CLUSTERD_FIELDS(s.quorate, s.votes, s.names, s.device_votes, s.wait_for_all, s.device_max_votes,
                  s.quorum, s.device_needs_half, s.device_disconnected);
  friend bool operator==(const QuorumFacts&, const QuorumFacts&) = default;
};

// A configuration change of the CPG group, reported once CPG and quorum have the same ring id.
struct ViewChanged {
  std::vector<GroupMember> members;  // ascending; includes this node
  FlatSet<NodeId> ring;              // nodes in the ring, with or without a daemon
  QuorumFacts quorum;
  // Nodes of this ring that are known to have been separated from this node since the last view:
  // they have rebooted or were in another ring. After this node was frozen, that applies to all
  // other nodes, even though it never saw a ring without them.
  FlatSet<NodeId> newcomers;

  CLUSTERD_FIELDS(s.members, s.ring, s.quorum, s.newcomers);
};

// Quorum or votes changed within the same view.
struct QuorumChanged {
  QuorumFacts quorum;

  CLUSTERD_FIELDS(s.quorum);
};

// The nodes to which all Corosync links are down. This precedes their removal from the ring.
struct PeersSilent {
  FlatSet<NodeId> silent;

  CLUSTERD_FIELDS(s.silent);
};

// A message failed decoding or validation. The engine counts it and raises an alarm.
struct MessageRejected {
  NodeId sender;
  std::string reason;

  CLUSTERD_FIELDS(s.sender, s.reason);
};

// Encodes the controller's current state and sends it as Snapshot{mark}.
struct SendSnapshot {
  std::uint64_t mark = 0;

  CLUSTERD_FIELDS(s.mark);
};

}  // namespace clusterd
