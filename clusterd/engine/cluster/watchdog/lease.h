// Watchdog leases (R20): how long this node may keep running, and when an unreachable node has
// certainly been reset. Nothing here reads a clock.
//
// A node with an armed watchdog renews its lease with pings that half of the nodes, including
// itself, have acknowledged. The lease counts from the time at which the ping was sent. A node is
// confirmed dead when more than half of the nodes report that they have acknowledged none of its
// pings for the whole watchdog wait (watchdog_expiry_wait). The acknowledging and the reporting
// nodes always overlap, so the lease cannot have been renewed. Because half is enough for a
// renewal, an even split resets no node.
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/model/state.h"

namespace clusterd {

// The latest ping that was received from one node.
struct PingSource {
  BootId boot;
  std::uint64_t sent = 0;  // by the sender's clock
  // The time of delivery. Too early a value would shorten the wait for the sender's watchdog. A
  // batch of deliveries shares one clock reading, so it is provisional until the next reading.
  Instant at;
  bool provisional = false;
  Instant first;  // when the first ping of this boot arrived; earlier pings were from other boots

  CLUSTERD_FIELDS(s.boot, s.sent, s.at, s.provisional, s.first);
};

struct LeaseTracker {
  FlatMap<NodeId, PingSource> peers;
  FlatMap<NodeId, std::uint64_t> acknowledged;  // this node's latest ping that each peer received
  std::uint64_t sent = 0;                       // this node's latest ping
  Instant next_ping;
  WatchdogChanged watchdog;  // the latest reported state of the local watchdog
  Duration length{0};        // the lease length in use
  Duration timeout{0};       // the requested hardware timeout
  Instant until;             // the deadline that the watchdog was given
  bool wanted = false;       // the watchdog should be armed
  bool closing = false;      // CloseWatchdog was issued and is not confirmed yet
  std::uint64_t serial = 0;  // of the last ReportWatchdog that was sent; 0 if there was none
  std::uint32_t nodes = 0;   // the cluster size; half of these nodes renew the lease
  bool warned = false;       // the warning about the expiring lease was logged

  CLUSTERD_FIELDS(s.peers, s.acknowledged, s.sent, s.next_ping, s.watchdog, s.length, s.timeout,
                  s.until, s.wanted, s.closing, s.serial, s.nodes, s.warned);

  // Records a ping from another node, and its acknowledgement of a ping from `self`.
  void receive(NodeId sender, const Ping& ping, const NodeBoot& self, Instant now);
  // Replaces provisional delivery times that are earlier than `now`.
  void advance_clock(Instant now);
  // Returns the send time of the latest ping that half of `nodes`, including this node, have
  // acknowledged, or nullopt. Only the nodes in `votes` count; a quorum device does not.
  [[nodiscard]] std::optional<Instant> renewed(const FlatMap<NodeId, std::uint32_t>& votes) const;
  // Returns the time since which no ping of this boot has arrived, or nullopt if one has just
  // arrived. The result is never before `started`, the start of this daemon, because an earlier
  // daemon may have acknowledged pings.
  [[nodiscard]] std::optional<Instant> silent_since(const NodeBoot& host, Instant started) const;
};

// Returns whether the node is to fence itself: always with `on_quorum_loss: self_fence`, and with
// `auto` if it has `arm_watchdog` and Corosync lists at least three nodes
// (docs/design/watchdogs.md#arming-by-default).
[[nodiscard]] bool self_fences(const ClusterState& state, NodeId node);
// Returns whether that is true of any node. All nodes must then acknowledge pings.
[[nodiscard]] bool self_fences(const ClusterState& state);
// Returns whether a node that fences itself does so only by default, and therefore only while a
// storage renews its lease too.
[[nodiscard]] bool needs_second_path(const ClusterState& state, NodeId node);
// Returns whether the node's last known boot has an armed watchdog and is not confirmed dead.
[[nodiscard]] bool may_be_armed(const NodeState& node);
// Returns the ping interval for the shortest lease in use, or nullopt if no node needs pings.
[[nodiscard]] std::optional<Duration> cluster_ping_interval(const ClusterState& state);
// Returns whether the node must arm its watchdog, because it holds a VM or could receive one.
// In a cluster with a quorum node, no node is armed while one more loss would reset it. With
// `auto`, a node arms only while the view has three members.
[[nodiscard]] bool needs_watchdog(const ClusterState& state, NodeId node);
// Returns whether more than half of the nodes are synced and have not announced a shutdown.
// Fewer nodes can neither disarm their watchdogs nor confirm a death by one.
[[nodiscard]] bool has_staying_majority(const ClusterState& state);
// Returns whether a member has announced the shutdown of its daemon or of its host.
[[nodiscard]] bool has_leaving_member(const ClusterState& state);
// Returns whether the members that stay still need the leaving ones, to close their watchdogs.
[[nodiscard]] bool are_last_watchdogs_closing(const ClusterState& state);
// Returns why the node's watchdog is distrusted until it passes a drill, or nullopt.
[[nodiscard]] std::optional<Notice> watchdog_failure(const NodeState& node);
// Returns whether the node's current boot has an armed watchdog that can confirm its death.
[[nodiscard]] bool has_trusted_watchdog(const ClusterState& state, const NodeState& node);
// Returns what happens to a node without a working daemon: its VMs run unmonitored, or its watchdog
// resets it because its lease has no path outside the ring.
[[nodiscard]] Notice daemon_loss_outlook(const ClusterState& state, NodeId node);
// Returns how long each member waits for this watchdog, from the last ping of its node.
[[nodiscard]] Duration watchdog_expiry_wait(const ClusterState& state,
                                            const WatchdogStatus& watchdog);
// Returns why missing pings cannot confirm the death of this boot, or nullopt if they can.
[[nodiscard]] std::optional<Notice> watchdog_fencing_blocker(const ClusterState& state,
                                                             const NodeBoot& host);
// Returns whether the wait has expired on so many synced members that the remaining nodes cannot
// have renewed the lease. The node must be lost and have a watchdog.
[[nodiscard]] bool is_watchdog_expiry_confirmed(const ClusterState& state, NodeId node);
// Returns whether the node has a watchdog whose reset the other synced members could confirm.
[[nodiscard]] bool can_confirm_by_watchdog(const ClusterState& state, NodeId node);
// Returns the progress of the wait for a lost node's watchdog, or nullopt if there is no such wait.
[[nodiscard]] std::optional<Notice> describe_watchdog_wait(const ClusterState& state, NodeId node,
                                                           ClusterTime now);

}  // namespace clusterd
