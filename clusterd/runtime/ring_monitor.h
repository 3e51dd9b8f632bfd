// RingMonitor determines whether Corosync delivers messages, including large ones
// (docs/design/links.md#probes-of-the-ring).
//
// Corosync reports nothing when a ring stops delivering or a new ring cannot finish its
// synchronization. Every daemon therefore multicasts a probe at a fixed interval. Probes
// never reach the controller. The monitor reads no clock.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/cluster/membership.h"
#include "clusterd/model/state.h"
#include "clusterd/ports/ring_snapshot.h"

namespace clusterd {

class RingMonitor {
 public:
  static constexpr Duration kInterval{3'000};
  // The ring is stalled if no probe that this node sent within this time has come back.
  static constexpr Duration kTimeout{18'000};
  // A member is unconfirmed after this many probes of this node came back without one of its own.
  static constexpr int kMaxMissed = 5;
  static constexpr std::size_t kProbeSize = 10 * 1024;  // fills a jumbo frame

  // The first probe has until `now` + kTimeout to come back.
  RingMonitor(NodeId self, Instant now) : self_(self), proven_at_(now) {}

  // Returns the probe that the caller must multicast now. Call it every kInterval. The probe has
  // kProbeSize bytes, unless a node of `state` has an armed watchdog.
  [[nodiscard]] std::string probe(const ClusterState& state, Instant now) const;
  // Returns false, and does nothing, if `bytes` are not a probe. They may be untrusted.
  [[nodiscard]] bool on_message(NodeId sender, std::string_view bytes, Instant now);
  // Expects probes from the members of `view` from now on.
  void on_view(const ViewChanged& view);
  // Takes the nodes to which knet has no link.
  void on_silent(const FlatSet<NodeId>& nodes) { silent_ = nodes; }

  // Returns whether this node lacks recent proof that the ring delivers.
  [[nodiscard]] bool is_stalled(Instant now) const { return now - proven_at_ >= kTimeout; }
  // Returns whether a probe has been on its way for two seconds, or could not be sent.
  [[nodiscard]] bool is_late(Instant now) const {
    return now - proven_at_ >= kInterval + Duration(2000);
  }
  // Returns the other nodes of the latest view.
  [[nodiscard]] FlatSet<NodeId> group() const;
  // Returns all nodes of the latest view's ring, including those without a daemon.
  [[nodiscard]] const FlatSet<NodeId>& ring() const { return ring_; }
  [[nodiscard]] const FlatSet<NodeId>& silent() const { return silent_; }
  // Returns the members that do not confirm delivery. It is empty while the ring is stalled.
  [[nodiscard]] FlatSet<NodeId> unconfirmed(Instant now) const;
  // Adds the findings to `local`. A stalled ring makes the replica count as outdated.
  void report(LocalView& local, Instant now) const;

 private:
  NodeId self_;
  Instant proven_at_;            // when the newest probe that has come back was sent
  FlatMap<NodeId, int> missed_;  // for each other member
  FlatSet<NodeId> ring_;
  FlatSet<NodeId> silent_;
};

// Returns whether a stalled ring would reset hosts (R20).
[[nodiscard]] bool has_armed_watchdog(const ClusterState& state);

// Returns an alarm for each link that is down while another link to the same node works. A node
// without any link is lost, and a blocked link is degraded; each has its own alarm. Cannot fail.
[[nodiscard]] std::vector<Notice> link_alarms(const RingSnapshot& ring);

}  // namespace clusterd
