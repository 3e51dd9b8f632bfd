// WatchdogLease runs the watchdog protocol on this node (R20, docs/decisions/0016). It exchanges
// pings, arms, renews and closes the local watchdog, and reports when the watchdog of a lost node
// must have reset that node.
#pragma once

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
  // Makes the next reconcile() send a ping.
  void on_view_change(StepContext& context);
  void reconcile(StepContext& context);
  // Does the part of reconcile() that is needed if only pings have arrived.
  void renew(StepContext& context);

  [[nodiscard]] bool is_open() const { return lease_.watchdog.open; }
  [[nodiscard]] bool is_expired(Instant now) const { return is_open() && lease_.until <= now; }

  CLUSTERD_FIELDS(s.lease_, s.started_, s.port_reported_);

 private:
  void send_ping(StepContext& context);
  void report_status(StepContext& context);
  void extend_lease(StepContext& context);
  void report_expired_watchdogs(StepContext& context) const;
  // Returns why the watchdog must not be armed even if it is needed.
  [[nodiscard]] std::optional<Notice> arming_blocker(const ClusterState& state) const;
  [[nodiscard]] std::optional<Notice> device_problem() const;
  [[nodiscard]] WatchdogStatus status(const StepContext& context, bool needed) const;

  LeaseTracker lease_;
  Instant started_;
  bool port_reported_ = false;  // a WatchdogChanged has arrived
};

}  // namespace clusterd
