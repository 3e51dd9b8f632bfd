#include "clusterd/engine/cluster/watchdog/watchdog_lease.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd {
namespace {

// How long a watchdog stays armed without its second path. That covers a restart of the renewer,
// and the time to find out whether only this node has lost the storage.
constexpr Duration kSecondPathGrace = kHeartbeatTimeout + 5 * kHeartbeatInterval;

// Returns the number of voters in corosync.conf or in the configuration, whichever is larger.
std::uint32_t cluster_size(const StepContext& context) {
  const std::size_t votes = context.view() != nullptr ? context.view()->quorum.votes.size() : 0;
  return static_cast<std::uint32_t>(std::max(votes, declared_voters(context.state())));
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
         logged.in_use == current.in_use && logged.paths == current.paths &&
         ((long_enough && logged.nodes == current.nodes) || !current.armed);
}

// Returns the status that this boot has logged, or nullptr.
const WatchdogStatus* logged_status(const StepContext& context) {
  const auto node = context.state().nodes.find(context.self().node);
  if (node == context.state().nodes.end()) return nullptr;
  const auto& status = node->second.watchdog;
  return status && status->boot == context.self().boot ? &*status : nullptr;
}

// Returns the cluster size of which half must acknowledge a ping. The other nodes rely on the
// logged size, so a smaller one must not apply before it is logged too.
std::uint32_t lease_nodes(const StepContext& context) {
  const WatchdogStatus* logged = logged_status(context);
  return std::max(cluster_size(context), logged != nullptr && logged->armed ? logged->nodes : 0);
}

// A node that is not a member does not learn that the renewers were turned off, and needs them.
bool are_renewers_on(const ClusterState& state) {
  return state.config.cluster.watchdog.renew_outside_ring ||
         std::ranges::any_of(state.nodes, [&](const auto& entry) {
           const auto& [id, node] = entry;
           return may_be_armed(node) && node.watchdog->paths != LeasePaths{} &&
                  synced_member(state, id) == nullptr;
         });
}

// A boot that has logged a status may have a renewer that an earlier daemon has configured.
bool uses_renewer(const StepContext& context) {
  const auto is_armed = [](const auto& node) { return may_be_armed(node.second); };
  return self_fences(context.state()) || logged_status(context) != nullptr ||
         std::ranges::any_of(context.state().nodes, is_armed);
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

bool WatchdogLease::on(const RenewerReported& event) {
  const RenewerReported before = std::exchange(renewer_, event);
  return before.serial != event.serial || before.paths != event.paths;
}

void WatchdogLease::on_view_change(StepContext& context) {
  lease_.next_ping = context.now();
  reported_.clear();
}

void WatchdogLease::reconcile(StepContext& context, const FlatSet<NodeId>& to_fence) {
  lease_.advance_clock(context.now());
  send_ping(context);
  configure_renewer(context, to_fence);
  watch_second_path(context);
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

// The request follows the local replica even if this node is not synced, because the renewer is
// needed most while there is no view. A daemon without a state leaves the earlier request in force.
void WatchdogLease::configure_renewer(StepContext& context, const FlatSet<NodeId>& to_fence) {
  const ClusterState& state = context.state();
  if (context.view() == nullptr || !(request_ || uses_renewer(context))) return;
  ConfigureRenewer wanted;
  wanted.serial = request_ ? request_->serial : context.self().incarnation.value;
  wanted.self = context.self_boot();
  if (are_renewers_on(state)) {
    wanted.interval = cluster_ping_interval(state).value_or(Duration(0));
  }
  if (logged_status(context) != nullptr) wanted.lease = lease_.length;
  wanted.storage_delay = storage_delay(wanted.interval, lease_.watchdog.ring);
  wanted.nodes = std::max(lease_.nodes, lease_nodes(context));
  wanted.votes = context.view()->quorum.votes;
  for (const auto& [id, node] : state.nodes) {
    if (id == context.self().node || !wanted.votes.contains(id)) continue;
    wanted.boots[id] = node.boot;
    if (refuses(context, id, to_fence.contains(id))) wanted.refused.insert(id);
  }
  if (request_ == wanted) return;
  ++wanted.serial;
  request_ = wanted;
  context.emit(std::move(wanted));
}

bool WatchdogLease::refuses(const StepContext& context, NodeId id, bool to_fence) const {
  const ClusterState& state = context.state();
  const NodeState& node = state.nodes.at(id);
  if (node.dead.contains(node.boot)) return true;
  // A report counts until the next view, even if this node loses quorum in the meantime.
  const bool logged = node.loss && node.loss->watchdog_expired_on.contains(context.self().node);
  if (logged || reported_.contains(id)) return true;
  if (!context.quorate()) return false;
  // A view that is still being installed interrupts the wait only for a node that is in its ring.
  if (!context.synced() && context.view()->ring.contains(id)) return false;
  if (to_fence) return true;
  // A node that has sent no ping for the whole wait has been reset, whatever R19 allows.
  if (!node.loss) return false;
  const NodeBoot lost{id, node.loss->boot};
  return !watchdog_fencing_blocker(state, lost) && end_of_wait(context, lost) <= context.now();
}

Instant WatchdogLease::end_of_wait(const StepContext& context, const NodeBoot& lost) const {
  const ClusterState& state = context.state();
  const auto accepted = renewer_.accepted_at.find(lost.node);
  const Instant outside_ring =
      accepted == renewer_.accepted_at.end() ? renewer_.started : accepted->second;
  const Instant in_ring = lease_.silent_since(lost, started_).value_or(context.now());
  return std::max(in_ring, outside_ring) +
         watchdog_expiry_wait(state, *state.nodes.at(lost.node).watchdog);
}

void WatchdogLease::stop_renewing(StepContext& context, std::size_t exit) {
  if (!request_) return;
  ++request_->serial;
  request_->renews = false;
  context.emit_at(exit, ConfigureRenewer(*request_));
}

void WatchdogLease::watch_second_path(StepContext& context) {
  if (renewer_.paths.storage) return single_path_since_.reset();
  if (!single_path_since_) single_path_since_ = context.now();
  const Instant due = *single_path_since_ + kSecondPathGrace;
  if (is_open() && context.now() < due && context.synced() &&
      needs_second_path(context.state(), context.self().node)) {
    context.wake_at(due);
  }
}

bool WatchdogLease::lacks_second_path(const StepContext& context) const {
  const NodeId self = context.self().node;
  if (!single_path_since_ || !needs_second_path(context.state(), self)) return false;
  const WatchdogStatus* logged = logged_status(context);
  if (logged == nullptr || !logged->armed) return true;
  // The VMs of a node that alone has lost their storage hang, and may need the watchdog (R38).
  return context.now() >= *single_path_since_ + kSecondPathGrace &&
         storage_losses(context.state(), self).empty();
}

std::optional<Notice> WatchdogLease::arming_blocker(const StepContext& context) const {
  const ClusterState& state = context.state();
  const WatchdogSettings& settings = state.config.cluster.watchdog;
  const WatchdogChanged& device = lease_.watchdog;
  if (!device.unsafe.empty() && !settings.allow_unsafe)
    return notice::watchdog_unsafe(device.unsafe);
  if (state.view.votes.size() < 3) return notice::watchdog_needs_three_nodes();
  if (settings.lease < shortest_lease(device.ring)) {
    return notice::watchdog_lease_too_short(settings.lease, lease_formula(device.ring));
  }
  if (lacks_second_path(context)) return notice::watchdog_awaits_second_path();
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
  if (needed) current.problem = lease_.wanted ? device_problem() : arming_blocker(context);
  current.armed = lease_.wanted && !current.problem && device.open && !lease_.closing;
  // An open watchdog may still run on an earlier, longer lease.
  current.lease = device.open ? std::max(settings.lease, lease_.length) : settings.lease;
  current.in_use = device.open || lease_.wanted;
  // The other nodes derive from `nodes` how many acknowledgements the renewer requires.
  const WatchdogStatus* logged = is_renewer_current() ? nullptr : logged_status(context);
  current.nodes = logged != nullptr ? logged->nodes : cluster_size(context);
  if (current.armed) current.paths = logged != nullptr ? logged->paths : renewer_.paths;
  // The watchdog server may reopen the device at any time, with the timeout that is requested next.
  current.timeout = std::max(device.timeout, hardware_timeout(settings));
  current.device = device.device;
  current.unsafe = device.unsafe;
  current.last_reset = device.last_reset;
  current.missed_reset = device.missed_reset;
  current.serial = std::max(lease_.serial, context.self().incarnation.value) + 1;
  return current;
}

// The watchdog is armed only while it protects something. It is reported as armed after it is open,
// and as disarmed before it is closed, so that no node relies on a watchdog that is not running.
void WatchdogLease::report_status(StepContext& context) {
  if (!context.synced()) return;
  const ClusterState& state = context.state();
  const auto& logged = state.nodes.at(context.self().node).watchdog;
  // The last nodes disarm while a leaving member still completes their majority.
  const bool too_few = !has_staying_majority(state) && (!is_open() || has_leaving_member(state));
  const bool needed = needs_watchdog(state, context.self().node) && !context.stopping() && !too_few;
  lease_.wanted = needed && !arming_blocker(context);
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
  lease_.nodes = lease_nodes(context);
  if (!is_open() || lease_.wanted || !this_boot || lease_.closing) return;
  context.emit(CloseWatchdog{});
  lease_.closing = true;  // it counts as open until WatchdogChanged arrives
}

void WatchdogLease::extend_lease(StepContext& context) {
  const Instant now = context.now();
  const bool opens = lease_.wanted && lease_.timeout > Duration(0);
  if (context.view() == nullptr || lease_.closing || !(is_open() || opens)) return;
  lease_.nodes = std::max(lease_.nodes, lease_nodes(context));
  const auto renewed = lease_.renewed(context.view()->quorum.votes);
  const Instant until = std::max(renewed ? *renewed + lease_.length : Instant{}, renewer_.until);
  if (until > std::max(lease_.until, now)) {
    lease_.until = until;
    lease_.warned = false;
    context.emit(RenewWatchdog{lease_.until, lease_.length, lease_.timeout});
  }
  if (!is_open() || lease_.warned) return;
  // The storage renews the lease only after storage_delay().
  const Instant warn_at = lease_.until - lease_.length / (renewer_.paths.storage ? 10 : 2);
  context.wake_at(warn_at);
  if (now < warn_at) return;
  lease_.warned = true;
  const Duration left = std::max(lease_.until - now, Duration(0)) + lease_.watchdog.timeout;
  context.log(notice::watchdog_lease_not_renewed(left));
}

// Each member reports only its own observation. The death is confirmed in a second step, after a
// majority has reported and every synced member has applied the reports. A ping from the lost node
// needs a membership change, which discards the reports. No member can therefore have acknowledged
// one since its report, even if the coordinator was suspended in between. Outside the ring, the
// renewer has confirmed its refusal before the report, and refuses() keeps it until that change.
void WatchdogLease::report_expired_watchdogs(StepContext& context) {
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
    const Instant due = end_of_wait(context, lost);
    if (context.now() < due) {
      context.wake_at(due);
    } else if (is_renewer_current() &&
               (request_->refused.contains(id) || !request_->boots.contains(id))) {
      reported_.insert(id);
      context.propose(WatchdogExpired{lost, false});
    }
  }
}

}  // namespace clusterd
