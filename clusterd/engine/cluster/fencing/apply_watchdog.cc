// Applies the watchdog entries (R20): which nodes are armed, and when a lost node has been reset.
#include <algorithm>

#include "clusterd/engine/cluster/fencing/apply_fencing.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd {

std::optional<Notice> on(ApplyContext& entry, const ReportWatchdog& body) {
  ClusterState& state = entry.state;
  const Member* member = synced_member(state, entry.sender);
  if (member == nullptr) return notice::sender_not_synced();
  const bool current =
      member->boot == body.status.boot && member->incarnation == entry.message.incarnation;
  if (!current) return notice::watchdog_report_stale();
  std::optional<WatchdogStatus>& known = state.nodes.at(entry.sender).watchdog;
  WatchdogStatus status = body.status;
  status.at = entry.id.index;
  const bool was_armed = known && known->boot == status.boot && known->armed;
  const bool longer = was_armed && status.lease > known->lease;
  if (known && known->boot == status.boot) {  // a lease from an earlier report may still run
    status.lease = std::max(status.lease, known->lease);
    status.timeout = std::max(status.timeout, known->timeout);
  }
  const std::string name = node_name(state, entry.sender);
  const auto add_event = [&](Notice what) {
    record(state, EventKind::watchdog, entry.sender, std::nullopt, std::move(what));
  };
  if (!status.last_reset.empty() && !(known && known->last_reset == status.last_reset)) {
    add_event(notice::watchdog_reset_node(name, status.last_reset));
    // A drill may just have taken this reset for a proof.
    if (status.missed_reset) {
      state.nodes.at(entry.sender).proofs.watchdog = {.failure = notice::watchdog_did_not_fire()};
    }
  }
  if (status.armed && (!was_armed || longer)) {
    add_event(notice::watchdog_armed(name, status.device, status.lease));
  } else if (!status.armed && was_armed) {
    add_event(notice::watchdog_disarmed(name, status.problem));
  }
  known = std::move(status);
  demand_durable(state);
  return {};
}

std::optional<Notice> on(ApplyContext& entry, const WatchdogExpired& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (!state.is_accepted()) return start_blocker(state);
  if (auto rejection = watchdog_fencing_blocker(state, body.host)) return rejection;
  NodeState& node = state.nodes.at(body.host.node);
  if (!body.agreed) {
    node.loss->watchdog_expired_on.insert(entry.sender);
    node.loss->watchdog_expired_at = entry.id.index;
    return {};
  }
  if (!is_watchdog_expiry_confirmed(state, body.host.node)) {
    return notice::watchdog_expiry_unconfirmed(node_name(state, body.host.node));
  }
  std::vector<std::string> witnesses;
  for (const NodeId id : node.loss->watchdog_expired_on) witnesses.push_back(node_name(state, id));
  record_death(state, entry.observer, body.host, DeathCause::watchdog,
               notice::death_by_watchdog(watchdog_expiry_wait(state, *node.watchdog), witnesses));
  return {};
}

void clear_watchdog_expiries(ClusterState& state) {
  for (auto& [id, node] : state.nodes) {
    if (node.loss) node.loss->watchdog_expired_on.clear();
  }
}

std::optional<Notice> unreachable_watchdogs(const ClusterState& state) {
  std::vector<std::string> names;
  for (const auto& [id, node] : state.nodes) {
    const bool armed = node.loss && node.watchdog && node.watchdog->armed &&
                       node.watchdog->boot == node.loss->boot;
    if (armed) names.push_back(node_name(state, id));
  }
  if (names.empty()) return {};
  return notice::watchdog_cannot_be_disarmed(names);
}

}  // namespace clusterd
