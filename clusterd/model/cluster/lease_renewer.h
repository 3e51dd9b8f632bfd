// LeaseRenewer renews a watchdog lease outside Corosync's ring (R20): through datagrams, and
// through the slots of the storage heartbeats. It runs in clusterd-heartbeat, so it also works
// while the daemon is down. It does no I/O; fencing/storage and the simulator carry its pings.
//
// It acknowledges the pings of every node until the daemon refuses one, and reports when it last
// accepted a ping. The daemon counts its wait for that node's watchdog from then.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/model/cluster/watchdog.h"

namespace clusterd {

// Returns how many other nodes must acknowledge a ping, so that they and its sender make up half.
[[nodiscard]] std::size_t required_peers(std::size_t nodes);
// Returns the send time of the latest ping that half of `nodes`, including its sender, have
// acknowledged, or nullopt. `acknowledged` has the latest ping that each other node has received.
// Only the nodes in `votes` count. With fewer than three nodes, the result is always nullopt.
[[nodiscard]] std::optional<Instant> acknowledged_by_half(
    const FlatMap<NodeId, std::uint64_t>& acknowledged, const FlatMap<NodeId, std::uint32_t>& votes,
    std::size_t nodes);
// Returns the send time of the ping of `self` that `received` acknowledges, or nullopt. A time
// after `latest` belongs to no ping that this boot has sent.
[[nodiscard]] std::optional<std::uint64_t> acknowledged_ping(
    const FlatMap<NodeId, ReceivedPing>& received, const NodeBoot& self, std::uint64_t latest);

enum class LeasePath : std::uint8_t { network, storage };

class LeaseRenewer {
 public:
  explicit LeaseRenewer(Instant started) : started_(started) {}

  void configure(const ConfigureRenewer& request);
  // Records a ping of another node, and its acknowledgement. `now` must have been read after the
  // ping arrived.
  void receive(LeasePath path, NodeId sender, const HeartbeatSlot& ping, Instant now);

  // Returns the request in force. Its `serial` is 0 before the first one.
  [[nodiscard]] const ConfigureRenewer& request() const { return request_; }
  [[nodiscard]] bool is_active() const { return request_.interval > Duration(0); }
  // Returns what this node's pings acknowledge.
  [[nodiscard]] const FlatMap<NodeId, ReceivedPing>& accepted() const { return accepted_; }
  // Returns the end of this node's lease, or zero if it has none.
  [[nodiscard]] Instant until() const { return lease_end(on_any_path_); }
  [[nodiscard]] RenewerReported report(Instant now) const;

 private:
  using Acknowledged = FlatMap<NodeId, std::uint64_t>;  // this node's latest ping, by its receiver
  struct Peer {
    ReceivedPing newest;  // also if it was not accepted
    std::optional<Instant> on_network_at = {};
  };

  void accept_ping(LeasePath path, NodeId sender, const HeartbeatSlot& ping, Instant now);
  [[nodiscard]] Instant lease_end(const Acknowledged& acknowledged) const;

  Instant started_;
  ConfigureRenewer request_;
  FlatMap<NodeId, Peer> peers_;
  FlatMap<NodeId, ReceivedPing> accepted_;
  FlatMap<NodeId, Instant> accepted_at_;
  Acknowledged on_network_;
  Acknowledged on_storage_;
  Acknowledged on_any_path_;
};

}  // namespace clusterd
