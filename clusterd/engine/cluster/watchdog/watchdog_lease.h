// WatchdogLease runs the watchdog protocol on this node (R20). It exchanges pings, arms, renews and
// closes the local watchdog, and reports when the watchdog of a lost node must have reset that
// node. It also decides whose pings the LeaseRenewer acknowledges outside the ring.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class WatchdogLease {
 public:
  WatchdogLease() = default;
  // `started` is the start time of this daemon, which knows nothing about earlier pings.
  explicit WatchdogLease(Instant started) : started_(started) {}

  void on(StepContext& context, const WatchdogChanged& event);
  void on(StepContext& context, NodeId sender, const Ping& ping);
  // Returns whether the event needs reconcile(). Otherwise renew() suffices.
  [[nodiscard]] bool on(const RenewerReported& event);
  // Makes the next reconcile() send a ping.
  void on_view_change(StepContext& context);
  // `to_fence` are the nodes whose lease is to end, because the rules allow their fence (R19).
  void reconcile(StepContext& context, const FlatSet<NodeId>& to_fence = {});
  // Does the part of reconcile() that is needed if only pings have arrived.
  void renew(StepContext& context);
  // Lets the lease expire after this daemon has exited, because its node is to be fenced (R23).
  // `exit` is the position of the Exit among the effects.
  void stop_renewing(StepContext& context, std::size_t exit);

  [[nodiscard]] bool is_open() const { return lease_.watchdog.open; }
  [[nodiscard]] bool is_expired(Instant now) const { return is_open() && lease_.until <= now; }

  CLUSTERD_FIELDS(s.lease_, s.started_, s.port_reported_, s.request_, s.renewer_, s.reported_,
                  s.single_path_since_);

 private:
  void send_ping(StepContext& context);
  void report_status(StepContext& context);
  void extend_lease(StepContext& context);
  void report_expired_watchdogs(StepContext& context);
  void configure_renewer(StepContext& context, const FlatSet<NodeId>& to_fence);
  // Returns whether the renewer must acknowledge no further ping of the node.
  [[nodiscard]] bool refuses(const StepContext& context, NodeId id, bool to_fence) const;
  // Returns when the wait for the watchdog of a lost node ends, unless a ping is accepted before.
  [[nodiscard]] Instant end_of_wait(const StepContext& context, const NodeBoot& lost) const;
  // Returns whether the renewer has confirmed the latest request.
  [[nodiscard]] bool is_renewer_current() const {
    return request_ && request_->serial == renewer_.serial;
  }
  void watch_second_path(StepContext& context);
  // Returns whether the watchdog must be off, because a failure of the cluster network alone would
  // reset this node, and no administrator chose that.
  [[nodiscard]] bool lacks_second_path(const StepContext& context) const;
  // Returns why the watchdog must not be armed even if it is needed.
  [[nodiscard]] std::optional<Notice> arming_blocker(const StepContext& context) const;
  [[nodiscard]] std::optional<Notice> device_problem() const;
  [[nodiscard]] WatchdogStatus status(const StepContext& context, bool needed) const;

  LeaseTracker lease_;
  Instant started_;
  bool port_reported_ = false;               // a WatchdogChanged has arrived
  std::optional<ConfigureRenewer> request_;  // the latest one
  RenewerReported renewer_;                  // the latest one
  FlatSet<NodeId> reported_;  // WatchdogExpired was proposed for these nodes in this membership
  std::optional<Instant> single_path_since_;  // unset while a storage renews the lease
};

}  // namespace clusterd
