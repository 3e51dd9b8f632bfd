#include "clusterd/engine/cluster/fencing/apply_fencing.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/absent_nodes.h"
#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/engine/cluster/fencing/device_monitor.h"
#include "clusterd/engine/cluster/fencing/device_trust.h"
#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/cluster/fencing/late_cut.h"
#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/standby_rules.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

// A fence has one of three reasons: an operator requested it for a running node, the daemon of the
// node is down, or the node is lost. Only an operator's request overrides `fencing.max_per_hour`
// and `fencing.min_healthy` (S6).
std::optional<Notice> check_fence_target(const ClusterState& state, const NodeBoot& target) {
  const NodeState& node = state.nodes.at(target.node);
  const std::string name = node_name(state, target.node);
  if (node.fence_requested == target.boot && !node.loss) {
    if (in_view(state, target) || state.view.daemon_down.contains(target.node)) return {};
    return notice::fence_target_left_ring(name);
  }
  if (node.boot == target.boot && !node.loss) {
    const auto fence = daemon_down_fence(state, target.node, state.time);
    if (fence && state.time < fence->due) return notice::fence_daemon_may_return(name);
    if (fence) return fence->blocked_by;
  }
  if (!node.loss || node.loss->boot != target.boot) return notice::fence_target_not_lost(name);
  if (node.loss->manual == ManualFence::requested) return {};
  if (node.loss->manual == ManualFence::cancelled) return notice::fence_cancelled_by_operator(name);
  if (!state.is_armed()) return disarm_notice(state);
  return fence_blocker(state, state.time);
}

std::optional<Notice> check_power_target(const ClusterState& state, const OperatePower& body) {
  const NodeState& node = state.nodes.at(body.target.node);
  const std::string name = node_name(state, body.target.node);
  if (is_replaced(state, body.target.node)) return notice::fence_target_replaced(name);
  switch (body.kind) {
    case PowerOpKind::fence:
      return check_fence_target(state, body.target);
    case PowerOpKind::power_status:
      if (node.boot != body.target.boot) return notice::power_target_rebooted(name);
      return {};
    case PowerOpKind::power_on:
      if (node.power_on_due != body.target.boot) return notice::power_on_not_due(name);
      return disarm_notice(state);
  }
  return {};
}

// Returns why "off" from the devices of this fencing level does not confirm that `target` is dead.
// Every device must have reported "on" while the node was a member during this boot (R17).
// Otherwise a device that is wired to another, powered-off machine would confirm the death of a
// running node.
std::optional<Notice> check_off_status(const ClusterState& state, const NodeBoot& target,
                                       const std::vector<std::string>& level) {
  const NodeState& node = state.nodes.at(target.node);
  const std::string name = node_name(state, target.node);
  if (node.facts.may_sleep) return notice::fence_off_may_be_suspended(name);
  for (const std::string& device : level) {
    if (is_device_untrusted(node, device, target.boot)) {
      return notice::fence_off_untrusted(name, device);
    }
    if (!is_off_trusted(node, device, target.boot)) {
      return notice::fence_off_unverified(name, device);
    }
  }
  return {};
}

// Returns the outcome for each device, for the history and the metrics. A device is `done` only if
// its "off" is trusted.
FlatMap<std::string, Outcome> device_outcomes(const NodeState& node,
                                              const PowerOperationResult& body, BootId boot) {
  FlatMap<std::string, Outcome> outcomes;
  for (const auto& [device, status] : body.statuses) {
    Outcome& outcome = outcomes[device];
    switch (status) {
      case Power::on:
        outcome = Outcome::failed_without_effect;
        break;
      case Power::off:
        outcome = is_off_trusted(node, device, boot) ? Outcome::done : Outcome::unknown;
        break;
      case Power::unknown:
        outcome = body.outcome == Outcome::failed_without_effect ? Outcome::failed_without_effect
                                                                 : Outcome::unknown;
        break;
    }
  }

  return outcomes;
}

bool all_off(const PowerOperationResult& body) {
  return !body.level.empty() &&
         std::all_of(body.level.begin(), body.level.end(), [&](const std::string& device) {
           const auto status = body.statuses.find(device);
           return status != body.statuses.end() && status->second == Power::off;
         });
}

// The executor reports a fence result only after all members have acknowledged a later log entry,
// which is impossible while the ring contains a powered-off node. If the target is still in the
// ring, these devices do not control it, and they must not be trusted when it is lost later (R17).
void distrust_devices(ClusterState& state, const NodeBoot& target,
                      const std::vector<std::string>& level) {
  // A device that was reconfigured during the fence has no DeviceStatus, and is not affected.
  for (auto& [device, known] : state.nodes.at(target.node).device_status) {
    if (std::find(level.begin(), level.end(), device) == level.end()) continue;
    known = status_for_boot(known, target.boot);
    known.power = Power::off;
    known.at = state.time;
    known.history = DeviceHistory::untrusted;
    known.cuts_late = false;
    known.has_switched = false;
  }
}

// Ends the fence of a node that is not lost: an operator requested it, or the daemon was down. The
// result cannot confirm a death, because the node has not been declared lost (R16). On success, any
// grace period from a clean shutdown ends, so that the node is declared lost at once. A second
// fence then confirms its death.
void close_fence_of_live_node(ClusterState& state, const PowerOperationResult& body,
                              const std::optional<Notice>& problem) {
  const NodeId id = body.target;
  NodeState& node = state.nodes.at(id);
  node.fence_requested.reset();
  restart_daemon_wait(state, node);
  if (problem && node.drill_fence) {
    // The device may still act, and the node must then be powered on again.
    node.settle_until = state.time + state.config.cluster.timers.post_fence_delay;
    if (body.outcome == Outcome::failed_without_effect) node.drill_fence.reset();
  }
  if (problem) {
    record(state, EventKind::fence_failed, id, std::nullopt,
           notice::fence_failed_node_alive(node_name(state, id), *problem));
    return;
  }
  if (node.clean_shutdown) node.clean_shutdown->deadline = state.time;
  record(state, EventKind::fence_device, id, std::nullopt,
         notice::fence_ends_rejoin_wait(node_name(state, id), body.level));
  expire_clean_shutdowns(state);
  if (node.loss) node.loss->stays_off = false;  // this fence has powered it off
}

// A technician may be working on a host that an operator has drained or shut down. The drain of a
// reboot that has hung is no such sign, and neither is that of a drill.
bool may_power_on(const ClusterState& state, const NodeState& node) {
  if (drill_fence_of(state, node, node.boot) != nullptr) return true;
  const bool is_drained_for_shutdown = is_shutting_down(node) && node.drained_boot == node.boot;
  if (node.maintenance && !is_drained_for_shutdown) return false;
  return state.config.cluster.after_fence == AfterFence::power_on &&
         !(node.loss && node.loss->stays_off);
}

// A device whose last status was "off" while the node was running controls some other machine.
bool may_control_node(const NodeState& node, const std::vector<std::string>& level) {
  return std::none_of(level.begin(), level.end(), [&](const std::string& device) {
    const auto known = node.device_status.find(device);
    return known != node.device_status.end() && known->second.power == Power::off;
  });
}

// Handles an "off" result when no fencing level of the node is trusted. Further fences would
// confirm nothing and would only interrupt a reboot, so they are delayed. Rejoining after a reboot
// does confirm that the previous boot has ended, so the node is powered on if `after_fence` allows
// it. Returns true if a power-on is now due.
bool confirm_by_reboot(ClusterState& state, NodeState& node, const NodeBoot& target,
                       const PowerOperationResult& body) {
  Loss& loss = *node.loss;
  const NodeDeclaration* declaration = node_declaration(state, target.node);
  if (declaration == nullptr) return false;
  const auto& levels = declaration->fencing;
  // A trusted level may succeed in the next attempt.
  if (std::any_of(levels.begin(), levels.end(), [&](const std::vector<std::string>& level) {
        return !check_off_status(state, target, level);
      })) {
    return false;
  }
  const Duration startup = state.config.cluster.startup_wait;
  loss.next_attempt = state.time + backoff(startup, startup * 16, loss.attempts);
  if (!may_power_on(state, node) || !may_control_node(node, body.level)) return false;
  // A suspended node would resume its VMs, which may run elsewhere by then after a `confirm-dead`.
  if (node.facts.may_sleep) return false;
  node.power_on_due = loss.boot;
  node.power_on_attempts = 0;
  return true;
}

// Returns why "off" may refer to another node that was lost during the fence (R17).
std::optional<Notice> check_other_losses(const ClusterState& state, const Loss& loss) {
  if (loss.ambiguous) return notice::fence_off_ambiguous();
  for (const auto& [id, other] : state.nodes) {
    if (!may_be_off_instead(state, id, loss)) continue;
    return notice::fence_off_awaits_other_node(node_name(state, id));
  }
  return {};
}

// Unlike the loss of a voter, that of a satellite does not halt the log until it is recorded.
bool may_have_hit_satellite(const ClusterState& state, const Loss& loss) {
  return loss.attempts != 0 && !undecided_satellites(state).empty();
}

void record_fence_time(NodeState& node, const PowerOperationResult& body) {
  for (const std::string& device : body.level) {
    // A device that was reconfigured during the fence has no status.
    if (node.device_status.contains(device)) node.proofs.devices[device].took = body.took;
  }
}

// A fence confirms a death only if a whole level reports "off", the target is outside the ring, the
// devices are trusted, and no other node can have been powered off instead.
void close_fence(ApplyContext& entry, const PowerOperationResult& body, NodeState& node,
                 const PowerOperation& operation) {
  const NodeBoot& target = operation.target;
  ClusterState& state = entry.state;
  const std::string name = node_name(state, target.node);
  const bool off = body.outcome == Outcome::done && all_off(body);
  record_fence_statuses(node, body.statuses);
  if (off) end_wait_for_cut(state, operation, operation.since + body.took, body.level);
  if (off && drill_fence_of(state, node, target.boot) != nullptr) record_fence_time(node, body);
  std::optional<Notice> problem;
  if (!off) {
    problem = body.detail.empty() ? body.reason.value_or(notice::fence_off_not_reported())
                                  : notice::external_message(body.detail);
  } else if (may_be_in_ring(state, target)) {
    distrust_devices(state, target, body.level);
    problem = notice::fence_off_but_in_ring(name, body.level);
  }
  if (!node.loss && (node.fence_requested == target.boot || node.daemon_down_since)) {
    return close_fence_of_live_node(state, body, problem);
  }
  if (!node.loss || node.loss->boot != target.boot) return;
  const Timers& timers = state.config.cluster.timers;
  if (body.outcome != Outcome::failed_without_effect) {
    if (!off && !node.loss->unclear_fence) node.loss->unclear_fence = operation.id.index;
    note_losses_during_fence(state, target.node, operation);
  } else if (!node.loss->unclear_fence) {
    erase_if(node.loss->lost_during_fence,
             [&](const auto& other) { return other.second > operation.id.index; });
  }
  if (!problem) problem = check_off_status(state, target, body.level);
  if (!problem) problem = check_other_losses(state, *node.loss);
  if (!problem) {
    record_switched_devices(node, body);
    record_death(state, entry.observer, target, DeathCause::fenced,
                 notice::death_by_fence(body.level, node_name(state, entry.sender)),
                 device_outcomes(node, body, target.boot));
    return;
  }
  Loss& loss = *node.loss;
  // A fence that its executor has declined is no attempt, or `confirm-dead` would assume that the
  // device was queried (R26). Levels before that of satellites count it.
  const bool is_declined = body.outcome == Outcome::failed_without_effect && body.level.empty() &&
                           body.statuses.empty() && loss.manual != ManualFence::requested &&
                           !node.fence_requested &&
                           (!state.is_armed() || satellite_loss_blocker(state));
  if (is_declined && state.feature_level >= kSatelliteLevel) return;
  ++loss.attempts;
  node.fence_requested.reset();  // as for any lost node, rejoining now cancels the fence
  const bool any_on = std::any_of(body.statuses.begin(), body.statuses.end(),
                                  [](const auto& status) { return status.second == Power::on; });
  loss.last_status = any_on ? Power::on : Power::unknown;  // `confirm-dead` checks this (R26)
  loss.last_failure = problem;
  loss.next_attempt =
      state.time + backoff(timers.fence_backoff, timers.fence_backoff_max, loss.attempts);
  node.settle_until = state.time + timers.post_fence_delay;
  const bool reboots = off && confirm_by_reboot(state, node, target, body);
  record(state, EventKind::fence_failed, target.node, std::nullopt,
         reboots ? notice::fence_failed_awaits_boot(name, *problem)
                 : notice::fence_failed_will_retry(name, *problem))
      .devices = device_outcomes(node, body, target.boot);
}

// Records a failed query, and returns whether the device itself is considered to be down. That
// takes failures from two nodes, or from all possible executors, because one failure may be caused
// by the network path of the querying node.
bool record_query_failure(ClusterState& state, const PowerOperation& operation,
                          const std::string& device, const std::string& error,
                          DeviceStatus& known) {
  const NodeId executor = operation.executor.node;
  const bool first_failure = known.unreachable_from.insert_or_assign(executor, error).second;
  if (first_failure) ++known.recent_failures;
  const std::vector<NodeId> executors = fence_executors(state, operation.target.node);
  const auto has_failed = [&](NodeId id) { return known.unreachable_from.contains(id); };
  if (known.recent_failures > 1 || std::all_of(executors.begin(), executors.end(), has_failed)) {
    return true;
  }
  if (known.power == Power::unknown) known.detail = error;
  if (first_failure) {
    record(state, EventKind::fence_device, operation.target.node, std::nullopt,
           notice::device_query_failed(device, node_name(state, executor)));
  }
  return false;
}

void record_query_success(NodeState& node, NodeId executor, DeviceStatus& known) {
  known.unreachable_from.erase(executor);
  if (known.recent_failures > 1) {
    // The device itself was down, not the network paths to it. Clear the poll times of the nodes
    // whose queries failed, so that they are the next to query it.
    for (const auto& [id, error] : known.unreachable_from) node.devices_polled_at.erase(id);
    known.unreachable_from.clear();
  }
  known.recent_failures = 0;
  if (known.failed_fence == Power::unknown) known.failed_fence.reset();
}

// Records the status that a device reported for a member.
void record_device_status(ClusterState& state, NodeState& node, const PowerOperation& operation,
                          const std::string& device, Power status,
                          const PowerOperationResult& body) {
  const NodeBoot& target = operation.target;
  const std::string& detail = body.detail;
  // "On" does not restore trust: it does not show that the device can power the node off.
  if (is_device_untrusted(node, device, target.boot)) return;
  const bool was_trusted = is_off_trusted(node, device, target.boot);
  // No other member has tried a new or changed device.
  if (!node.device_status.contains(device)) node.devices_polled_at.clear();
  DeviceStatus& known = node.device_status[device];
  if (known.boot != target.boot) {
    const auto unreachable_from = known.unreachable_from;
    known = status_for_boot(known, target.boot);
    known.unreachable_from = unreachable_from;
  }
  if (status != Power::unknown) {
    record_query_success(node, operation.executor.node, known);
    if (body.access.contains(device)) known.access = body.access.at(device);
  } else if (!record_query_failure(state, operation, device, detail, known)) {
    return;
  }
  if (status != Power::on && (known.power != status || known.at == ClusterTime{})) {
    const std::string name = node_name(state, target.node);
    record(state, EventKind::fence_device, target.node, std::nullopt,
           status == Power::off ? notice::device_reported_live_node_off(name, device)
                                : notice::device_stopped_responding(name, device));
  }
  known.power = status;
  known.at = state.time;
  known.detail = detail;
  known.query_duration = std::max(state.time - operation.since - body.checks.took, Duration(1));
  // If "off" from this device was trusted, it stays trusted while the device is down (R17).
  known.history =
      status == Power::unknown && was_trusted ? DeviceHistory::was_on : DeviceHistory::none;
}

void record_status_of_lost_node(const ClusterState& state, const PowerOperationResult& body,
                                Power status, Loss& loss) {
  ++loss.status_queries;
  loss.last_status = status;
  if (status == Power::unknown) {
    loss.last_failure = body.reason;
    if (!body.detail.empty()) loss.last_failure = notice::external_message(body.detail);
  } else if (loss.shut_down_cleanly && loss.attempts == 0 &&
             loss.manual != ManualFence::requested) {
    loss.stays_off = status == Power::off;
  }
  // Fencing a node that is already off does no harm, so the fence is due immediately.
  loss.next_attempt = status == Power::off ? state.time : state.time + kPowerQueryInterval;
}

bool is_fencing_level(const ClusterState& state, NodeId id, const std::vector<std::string>& level) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  return declaration != nullptr && std::ranges::count(declaration->fencing, level) != 0;
}

// Returns whether a second "off" from this level replaces the fence of an absent node (R18).
bool is_off_conclusive(const ClusterState& state, const NodeBoot& target,
                       const std::vector<std::string>& level) {
  if (!state.config.cluster.confirm_power_off || !state.is_armed() || !state.is_accepted()) {
    return false;
  }
  if (cuts_late(state.nodes.at(target.node), level)) return false;
  const auto& loss = state.nodes.at(target.node).loss;
  if (loss && (loss->manual == ManualFence::cancelled || check_other_losses(state, *loss) ||
               may_have_hit_satellite(state, *loss))) {
    return false;
  }
  return is_fencing_level(state, target.node, level) && !sign_of_life(state, target.node) &&
         !check_off_status(state, target, level);
}

// Records the power status of an absent node, and confirms its death after the second "off". A
// fence would do the same, but it could interrupt a reboot that passes through "off".
void watch_power(ApplyContext& entry, const PowerOperationResult& body, Power status,
                 const PowerOperation& operation) {
  static constexpr Duration kMaxOffInterval{60000};  // an older "off" may be an unrelated error
  // A heartbeat counts after a first poll and two advances, which take 3 s (HeartbeatTracker).
  // Queries are at least kOffInterval apart.
  static constexpr std::uint32_t kHeartbeatQueries = 4;
  ClusterState& state = entry.state;
  const NodeBoot& target = operation.target;
  NodeState& node = state.nodes.at(target.node);
  const PowerWatch before = node.power_watch.value_or(PowerWatch{});
  node.power_watch =
      PowerWatch{status, body.level, state.time, before.queries + 1, operation.executor.node};
  const Duration interval = operation.since - before.at;
  const bool twice_off = status == Power::off && before.status == Power::off &&
                         before.level == body.level && interval >= kOffInterval &&
                         interval <= kMaxOffInterval;
  if (!twice_off || !is_off_conclusive(state, target, body.level)) return;
  if (before.queries < kHeartbeatQueries && !heartbeat_storages(state, target.node).empty()) return;
  if (!node.loss) end_rejoin_wait(state, {target.node});
  record_death(state, entry.observer, target, DeathCause::found_off,
               notice::death_by_status(body.level), device_outcomes(node, body, target.boot));
}

// Returns whether a query has found power in spite of the "off" of `body.level`. A supply stays on
// when its host is shut down, so the host's own device overrules it. Every other "on" is final: an
// outlet that is off may be one of two, or belong to another host (R18).
bool is_off_contradicted(const ClusterState& state, const PowerOperationResult& body) {
  const auto is_supply = [&](const std::string& name) {
    const auto device = state.config.fence_devices.find(name);
    return device != state.config.fence_devices.end() && outlives_its_host(device->second);
  };
  const bool is_own_state = std::ranges::none_of(body.level, is_supply);
  return std::ranges::any_of(body.statuses, [&](const auto& status) {
    return status.second == Power::on && !(is_own_state && is_supply(status.first));
  });
}

void close_status_query(ApplyContext& entry, const PowerOperationResult& body, NodeState& node,
                        const PowerOperation& operation) {
  ClusterState& state = entry.state;
  const NodeBoot& target = operation.target;
  if (in_view(state, target)) {
    for (const auto& [device, status] : body.statuses) {
      record_device_status(state, node, operation, device, status, body);
    }
    record_identities(node, body);
    const auto has_left = [&](const auto& peer) { return member_of(state, peer.first) == nullptr; };
    erase_if(node.devices_polled_at, has_left);
    for (auto& [device, known] : node.device_status) erase_if(known.unreachable_from, has_left);
    node.devices_polled_at[operation.executor.node] = state.time;
    return;
  }
  if (node.boot != target.boot) return;
  const bool responded = body.outcome == Outcome::done;
  const bool contradicted = all_off(body) && is_off_contradicted(state, body);
  // The device that has found power may not respond to the next query.
  if (contradicted) distrust_devices(state, target, body.level);
  const bool off = all_off(body) && !contradicted;
  const Power status = !responded ? Power::unknown : off ? Power::off : Power::on;
  if (node.loss) record_status_of_lost_node(state, body, status, *node.loss);
  if (is_absent_and_unconfirmed(state, target.node) && !is_replaced(state, target.node)) {
    watch_power(entry, body, status, operation);
  }
}

void close_power_on(ClusterState& state, const PowerOperationResult& body, NodeState& node,
                    const NodeBoot& target) {
  static constexpr std::uint32_t kMaxAttempts = 5;
  const std::string name = node_name(state, target.node);
  if (node.power_on_due != target.boot) return;
  const Timers& timers = state.config.cluster.timers;
  const NodeDeclaration* declaration = node_declaration(state, target.node);
  const bool on = body.outcome == Outcome::done;
  // Success at a later level, such as a PDU, may only restore power to the BMC. The first level
  // must then still start the host.
  const bool partial = on && declaration != nullptr && !declaration->fencing.empty() &&
                       body.level != declaration->fencing.front();
  if (on && !partial) {
    node.power_on_due.reset();
    record(state, EventKind::power_on, target.node, std::nullopt, notice::node_powered_on(name));
    return;
  }
  ++node.power_on_attempts;
  node.settle_until =
      state.time + backoff(timers.fence_backoff, timers.fence_backoff_max, node.power_on_attempts);
  if (node.power_on_attempts < kMaxAttempts) return;
  node.power_on_due.reset();
  record(state, EventKind::alarm, target.node, std::nullopt,
         partial       ? notice::power_on_incomplete(name, body.level)
         : body.reason ? notice::power_on_failed(name, body.reason)
                       : notice::power_on_failed(name, body.detail));
}

Notice fence_started_notice(const ClusterState& state, NodeId id, const std::string& executor) {
  const NodeState& node = state.nodes.at(id);
  const std::string name = node_name(state, id);
  if (node.loss || node.fence_requested) return notice::fence_started(name, executor);
  if (announced_fence(state, id, state.time)) {
    switch (node.announced_exit->cause) {
      case FenceExitCause::stuck_start:
        return notice::fence_started_stuck_start(name, executor);
      case FenceExitCause::lost_storage:
        return notice::fence_started_storage_loss(name, executor);
      case FenceExitCause::drill:
        return notice::fence_started_drill(name, executor);
    }
  }
  const auto due = daemon_down_fence(state, id, state.time);
  return due && !due->plan.empty() ? notice::fence_started_receiving_node(name, executor, due->plan)
                                   : notice::fence_started_daemon_down(name, executor);
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const OperatePower& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  const std::string name = node_name(state, body.target.node);
  const auto found = state.nodes.find(body.target.node);
  if (found == state.nodes.end()) return unknown_node_notice(state, name);
  NodeState& node = found->second;
  if (node.power) return notice::power_operation_in_progress(name);
  if (!state.is_accepted()) return start_blocker(state);
  const Member* executor = synced_member(state, body.executor);
  const std::string executor_name = node_name(state, body.executor);
  if (executor == nullptr) return notice::node_not_synced(executor_name);
  if (is_satellite(state, body.executor)) return notice::node_not_voter(executor_name);
  // A node may query its own devices, but never fences itself. A member is fenced only at an
  // operator's request (R19, S6).
  if (body.kind != PowerOpKind::power_status) {
    const bool requested =
        body.kind == PowerOpKind::fence && node.fence_requested == body.target.boot;
    if (in_view(state, body.target) && !requested) return notice::power_target_is_member(name);
    if (body.executor == body.target.node) return notice::power_executor_is_target(name);
  }
  if (auto rejection = check_power_target(state, body)) return rejection;
  PowerOperation operation;
  operation.id = entry.id;
  operation.kind = body.kind;
  operation.target = body.target;
  operation.executor = NodeBoot{body.executor, executor->boot};
  operation.executor_incarnation = executor->incarnation;
  operation.since = state.time;
  node.power = operation;
  if (body.kind == PowerOpKind::fence) {
    record(state, EventKind::fence_started, body.target.node, std::nullopt,
           fence_started_notice(state, body.target.node, executor_name));
  }
  return {};
}

std::optional<Notice> on(ApplyContext& entry, const PowerOperationResult& body) {
  ClusterState& state = entry.state;
  const auto found = state.nodes.find(body.target);
  if (found == state.nodes.end()) return unknown_node_notice(state, node_name(state, body.target));
  NodeState& node = found->second;
  if (!node.power || node.power->id != body.op) return notice::operation_not_open();
  const Member* member = member_of(state, entry.sender);
  const bool executor = member != nullptr && member->incarnation == entry.message.incarnation &&
                        node.power->executor == NodeBoot{entry.sender, member->boot};
  if (!executor) return notice::sender_not_executor();
  if (body.is_provisional) {
    await_cut(node, body.level);
    return {};
  }
  const PowerOperation operation = *node.power;
  node.power.reset();
  switch (operation.kind) {
    case PowerOpKind::fence:
      close_fence(entry, body, node, operation);
      break;
    case PowerOpKind::power_status:
      close_status_query(entry, body, node, operation);
      break;
    case PowerOpKind::power_on:
      close_power_on(state, body, node, operation.target);
      break;
  }
  return {};
}

// No fence was executed, so the status results are the only evidence (R18). They count only if the
// devices are trusted, the node cannot be suspended, and the current view has lost the node. A
// satellite need only be suspect, and this entry then also declares it lost (R41).
std::optional<Notice> on(ApplyContext& entry, const FoundOff& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (!state.is_accepted()) return start_blocker(state);
  const std::string name = node_name(state, body.target.node);
  const auto found = state.nodes.find(body.target.node);
  if (found == state.nodes.end()) return unknown_node_notice(state, name);
  const NodeState& node = found->second;
  const bool is_early =
      may_fail_over_early(state, body.target.node) && node.boot == body.target.boot;
  if (!is_early && may_be_in_ring(state, body.target)) return notice::fence_target_in_ring(name);
  if (is_replaced(state, body.target.node)) return notice::fence_target_replaced(name);
  if (!is_early && (!node.loss || node.loss->boot != body.target.boot)) {
    return notice::fence_target_not_lost(name);
  }
  if (body.level.empty()) return notice::precheck_without_devices(name);
  if (!is_fencing_level(state, body.target.node, body.level)) {
    return notice::precheck_level_unknown(name);
  }
  if (auto rejection = check_off_status(state, body.target, body.level)) return rejection;
  if (cuts_late(node, body.level)) return notice::precheck_device_cuts_late(name);
  // A newer monitoring result means that the node was alive after the pre-check, or that the device
  // has been reconfigured since.
  const ClusterTime off_at = state.time + -body.ago;
  for (const std::string& device : body.level) {
    if (node.device_status.at(device).at > off_at) return notice::precheck_outdated(name, device);
  }
  if (is_early) remove_satellites(state, {body.target.node});
  FlatMap<std::string, Outcome> devices;
  for (const std::string& device : body.level) devices[device] = Outcome::done;
  const auto failover = state.failovers.find(node.loss->failover);
  if (failover != state.failovers.end()) {
    failover->second.found_off[body.target.node] = off_at;
  }
  record_death(state, entry.observer, body.target, DeathCause::found_off,
               notice::death_by_precheck(body.level, node_name(state, entry.sender)),
               std::move(devices));
  return {};
}

// The entry does not change the state. It is addressed to a daemon that was confirmed dead but
// still runs. That daemon does not apply the log, and reacts on delivery (local_cleanup.h).
std::optional<Notice> on(ApplyContext& entry, const NotifyFenced& body) {
  if (synced_member(entry.state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (is_dead(entry.state, body.host)) return {};
  return notice::boot_not_confirmed_dead(node_name(entry.state, body.host.node));
}

namespace {

void note_death_in_failover(ClusterState& state, const NodeState& node, NodeId id,
                            const Notice& detail) {
  if (!node.loss) return;
  const auto found = state.failovers.find(node.loss->failover);
  if (found == state.failovers.end()) return;
  found->second.fenced[id] = state.time;
  found->second.confirmation[id] = detail;
}

// If another machine has joined with the node id of the dead node, it now becomes that node.
void admit_replacement(ClusterState& state, const NodeObserver& observer, const NodeBoot& dead) {
  NodeState& node = state.nodes.at(dead.node);
  const Member* member = member_of(state, dead.node);
  const bool waits = node.boot == dead.boot && member != nullptr && member->boot != BootId{} &&
                     member->machine != node.machine;
  if (!waits) return;
  node.machine = member->machine;
  node.proofs = {};
  for (auto& [device, known] : node.device_status) {
    known.identity = {};
    known.has_switched = false;
  }
  node.boot = member->boot;
  observer.boot_joined(state, dead.node);
  node.replaced = false;
  node.clean_shutdown.reset();
  if (node.drained_boot) end_maintenance(state, dead.node);
}

// Keeps the most recent deaths for the status. Older boots no longer hold any VM.
void forget_old_boots(NodeState& node) {
  static constexpr std::size_t kKept = 32;
  while (node.dead.size() > kKept) {
    const auto oldest =
        std::min_element(node.dead.begin(), node.dead.end(),
                         [](const auto& a, const auto& b) { return a.second.at < b.second.at; });
    node.dead.erase(oldest);
  }
}

}  // namespace

void note_losses_during_fence(ClusterState& state, NodeId id, const PowerOperation& fence) {
  Loss& loss = *state.nodes.at(id).loss;
  const LogIndex began = loss.unclear_fence.value_or(fence.id.index);
  for (const auto& [other, node] : state.nodes) {
    const bool later = node.loss && !node.loss->shut_down_cleanly && node.loss->at > began;
    if (later && other != id) loss.lost_during_fence[other] = node.loss->at;
  }
}

void record_death(ClusterState& state, const NodeObserver& observer, const NodeBoot& host,
                  DeathCause cause, Notice detail, FlatMap<std::string, Outcome> devices) {
  NodeState& node = state.nodes[host.node];
  // A watchdog reset normally reboots the node. A cancelled or unconfirmed fence may have powered
  // it off first, in which case it must be powered on like a fenced node.
  const bool fencing =
      node.power && node.power->target == host && node.power->kind == PowerOpKind::fence;
  const bool tried = node.loss && node.loss->boot == host.boot && node.loss->attempts > 0;
  const bool maybe_off = cause == DeathCause::watchdog && (fencing || tried);
  const bool power_on = may_power_on(state, node);
  if (node.boot == host.boot) node.power_watch.reset();
  const bool announced = node.announced_exit && node.announced_exit->boot == host.boot;
  const bool for_drill = drill_fence_of(state, node, host.boot) != nullptr;
  node.dead.insert_or_assign(
      host.boot, Death{cause, state.time, detail, state.position.epoch, announced, for_drill});
  forget_old_boots(node);
  record(state, EventKind::node_dead, host.node, std::nullopt,
         notice::node_confirmed_dead(node_name(state, host.node), detail))
      .devices = std::move(devices);
  note_death_in_failover(state, node, host.node, detail);
  if (node.loss && node.loss->boot == host.boot) {
    // A miswired device may have powered off this node during the fence of another node. Retry such
    // fences now. Unless this node's own devices confirmed its death, their "off" may still refer
    // to this node, so they are marked as ambiguous and need an operator (R17).
    const bool by_devices = cause == DeathCause::fenced || cause == DeathCause::found_off;
    for (auto& [id, other] : state.nodes) {
      if (!other.loss || !may_be_off_instead(state, host.node, *other.loss)) continue;
      other.loss->next_attempt = state.time;
      other.loss->ambiguous = other.loss->ambiguous || !by_devices;
    }
    node.loss.reset();
  }
  if (node.fence_requested == host.boot) node.fence_requested.reset();
  if (node.power && node.power->target == host && node.power->kind != PowerOpKind::power_on) {
    node.power.reset();
  }
  const bool is_off = cause == DeathCause::fenced || cause == DeathCause::found_off || maybe_off;
  if (cause == DeathCause::operator_confirmation) cancel_power_on(node);
  if (is_off && power_on) {
    node.power_on_due = host.boot;
    node.power_on_attempts = 0;
  }
  const bool orderly = cause == DeathCause::new_boot && node.clean_shutdown &&
                       node.clean_shutdown->boot == host.boot;
  observer.boot_died(state, host, orderly ? Cause::node_rebooted : Cause::node_lost);
  admit_replacement(state, observer, host);
  update_authority(state);
  demand_durable(state);
}

}  // namespace clusterd
