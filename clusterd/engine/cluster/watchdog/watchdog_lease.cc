#include "clusterd/engine/cluster/watchdog/watchdog_lease.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd {
namespace {

// Returns the number of nodes in corosync.conf or in the configuration, whichever is larger.
std::uint32_t cluster_size(const StepContext& context) {
  const std::size_t votes = context.view() != nullptr ? context.view()->quorum.votes.size() : 0;
  return static_cast<std::uint32_t>(std::max(votes, context.state().config.nodes.size()));
}

// Returns whether a majority of the nodes is synced, and all of them have the entry on disk.
bool is_known_to_majority(const StepContext& context, LogIndex index) {
  return synced_node_majority(context.state()) && context.stable(index) &&
         context.durable_everywhere(index);
}

// Returns whether the `logged` status makes a report of the `current` one unnecessary.
bool covers_status(const WatchdogStatus& logged, const WatchdogStatus& current) {
  const bool long_enough = logged.lease >= current.lease && logged.timeout >= current.timeout;
  return logged.boot == current.boot && logged.armed == current.armed &&
         logged.device == current.device && logged.unsafe == current.unsafe &&
         logged.problem == current.problem && logged.last_reset == current.last_reset &&
         ((long_enough && logged.nodes == current.nodes) || !current.armed);
}

}  // namespace

void WatchdogLease::on(StepContext&, const WatchdogChanged& event) {
  port_reported_ = true;
  lease_.watchdog = event;
  lease_.closing = false;
  lease_.until = std::max(lease_.until, event.until);
  if (lease_.length == Duration(0)) lease_.length = event.lease;
}

void WatchdogLease::on(StepContext& context, NodeId sender, const Ping& ping) {
  if (sender == context.self().node) {
    context.proposal_delivered(Ping{});
  } else if (!is_dead(context.state(), {sender, ping.boot})) {
    lease_.receive(sender, ping, context.self_boot(), context.now());
  }
}

void WatchdogLease::on_view_change(StepContext& context) {
  lease_.next_ping = context.now();
}

void WatchdogLease::reconcile(StepContext& context) {
  lease_.advance_clock(context.now());
  send_ping(context);
  report_status(context);
  extend_lease(context);
  report_expired_watchdogs(context);
}

void WatchdogLease::renew(StepContext& context) {
  lease_.advance_clock(context.now());
  extend_lease(context);
}

void WatchdogLease::send_ping(StepContext& context) {
  const Instant now = context.now();
  std::optional<Duration> interval = cluster_ping_interval(context.state());
  // A daemon that has lost its state must still keep its node alive until it receives a new one.
  if (!interval && is_open()) interval = ping_interval(lease_.length);
  if (context.view() == nullptr || !interval) return;
  if (now < lease_.next_ping) return context.wake_at(std::min(lease_.next_ping, now + *interval));
  lease_.next_ping = now + *interval;
  context.wake_at(lease_.next_ping);
  lease_.sent = static_cast<std::uint64_t>(now.time_since_epoch().count());
  Ping ping{context.self().boot, lease_.sent, {}};
  for (const auto& [id, peer] : lease_.peers)
    ping.received[id] = ReceivedPing{peer.boot, peer.sent};
  context.propose(std::move(ping));
}

std::optional<Notice> WatchdogLease::arming_blocker(const ClusterState& state) const {
  const WatchdogSettings& settings = state.config.cluster.watchdog;
  const WatchdogChanged& device = lease_.watchdog;
  if (!device.unsafe.empty() && !settings.allow_unsafe)
    return notice::watchdog_unsafe(device.unsafe);
  if (state.view.votes.size() < 3) return notice::watchdog_needs_three_nodes();
  if (settings.lease < shortest_lease(device.ring)) {
    return notice::watchdog_lease_too_short(settings.lease, lease_formula(device.ring));
  }
  return std::nullopt;
}

std::optional<Notice> WatchdogLease::device_problem() const {
  if (!port_reported_) return notice::watchdog_device_missing();
  if (lease_.watchdog.problem.empty()) return std::nullopt;
  return notice::watchdog_device_error(lease_.watchdog.problem);
}

WatchdogStatus WatchdogLease::status(const StepContext& context, bool needed) const {
  const WatchdogSettings& settings = context.state().config.cluster.watchdog;
  const WatchdogChanged& device = lease_.watchdog;
  WatchdogStatus current;
  current.boot = context.self().boot;
  if (needed) current.problem = lease_.wanted ? device_problem() : arming_blocker(context.state());
  current.armed = lease_.wanted && !current.problem && device.open && !lease_.closing;
  // An open watchdog may still run on an earlier, longer lease.
  current.lease = device.open ? std::max(settings.lease, lease_.length) : settings.lease;
  current.nodes = cluster_size(context);
  // The watchdog server may reopen the device at any time, with the timeout that is requested next.
  current.timeout = std::max(device.timeout, hardware_timeout(settings));
  current.device = device.device;
  current.unsafe = device.unsafe;
  current.last_reset = device.last_reset;
  current.serial = std::max(lease_.serial, context.self().incarnation.value) + 1;
  return current;
}

// The watchdog is armed only while it protects something. It is reported as armed after it is open,
// and as disarmed before it is closed, so that no node relies on a watchdog that is not running.
void WatchdogLease::report_status(StepContext& context) {
  if (!context.synced()) return;
  const ClusterState& state = context.state();
  const auto& logged = state.nodes.at(context.self().node).watchdog;
  const bool needed = needs_watchdog(state, context.self().node) && !context.stopping();
  lease_.wanted = needed && !arming_blocker(state);
  const bool unused =
      !logged && !self_fences(state) && lease_.watchdog.last_reset.empty() && !is_open();
  const WatchdogStatus current = unused ? WatchdogStatus{} : status(context, needed);
  // The log has the last report that was sent, so no other one is in flight.
  const bool delivered = lease_.serial == 0 || (logged && logged->serial == lease_.serial);
  const bool differs = !unused && !(logged && delivered && covers_status(*logged, current));
  if (differs && context.propose(ReportWatchdog{current})) lease_.serial = current.serial;

  // A longer lease or timeout, or closing the watchdog, takes effect only when a majority has the
  // report on disk. The others would otherwise confirm this node's death too early.
  const bool this_boot = logged && logged->boot == context.self().boot;
  if (!delivered || (this_boot && (differs || !is_known_to_majority(context, logged->at)))) return;
  lease_.length = state.config.cluster.watchdog.lease;
  lease_.timeout = hardware_timeout(state.config.cluster.watchdog);
  lease_.nodes = cluster_size(context);
  if (!is_open() || lease_.wanted || !this_boot || lease_.closing) return;
  context.emit(CloseWatchdog{});
  lease_.closing = true;  // it counts as open until WatchdogChanged arrives
}

void WatchdogLease::extend_lease(StepContext& context) {
  const Instant now = context.now();
  const bool opens = lease_.wanted && lease_.timeout > Duration(0);
  if (context.view() == nullptr || lease_.closing || !(is_open() || opens)) return;
  lease_.nodes = std::max(lease_.nodes, cluster_size(context));
  const auto renewed = lease_.renewed(context.view()->quorum.votes);
  if (renewed && *renewed + lease_.length > std::max(lease_.until, now)) {
    lease_.until = *renewed + lease_.length;
    lease_.warned = false;
    context.emit(RenewWatchdog{lease_.until, lease_.length, lease_.timeout});
  }
  if (!is_open() || lease_.warned) return;
  const Instant half_expired = lease_.until - lease_.length / 2;
  context.wake_at(half_expired);
  if (now < half_expired) return;
  lease_.warned = true;
  const Duration left = std::max(lease_.until - now, Duration(0)) + lease_.watchdog.timeout;
  context.log(notice::watchdog_lease_not_renewed(left));
}

// Each member reports only its own observation. The death is confirmed in a second step, after a
// majority has reported and every synced member has applied the reports. A ping from the lost node
// needs a membership change, which discards the reports. No member can therefore have acknowledged
// one since its report, even if the coordinator was suspended in between.
void WatchdogLease::report_expired_watchdogs(StepContext& context) const {
  const ClusterState& state = context.state();
  if (!context.may_act() || !state.is_accepted()) return;
  for (const NodeId id : context.index().lost) {
    const NodeState& node = state.nodes.at(id);
    const NodeBoot lost{id, node.loss->boot};
    if (watchdog_fencing_blocker(state, lost)) continue;
    if (node.loss->watchdog_expired_on.contains(context.self().node)) {
      const bool agreed =
          is_watchdog_expiry_confirmed(state, id) && context.stable(node.loss->watchdog_expired_at);
      if (agreed && context.is_coordinator()) context.propose(WatchdogExpired{lost, true});
      continue;
    }
    const Instant since = lease_.silent_since(lost, started_).value_or(context.now());
    const Instant due = since + watchdog_expiry_wait(state, *node.watchdog);
    if (context.now() < due) {
      context.wake_at(due);
    } else {
      context.propose(WatchdogExpired{lost, false});
    }
  }
}

}  // namespace clusterd
