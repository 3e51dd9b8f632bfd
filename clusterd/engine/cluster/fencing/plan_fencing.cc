#include "clusterd/engine/cluster/fencing/plan_fencing.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/engine/cluster/fencing/device_monitor.h"
#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd {
namespace {

constexpr Duration kBlockedRecheck{60000};  // how often a blocked fence is evaluated again

std::optional<NodeId> executor_for(const ClusterState& state, NodeId target,
                                   std::uint32_t attempt) {
  const std::vector<NodeId> able = fence_executors(state, target);
  if (able.empty()) return std::nullopt;
  return able[attempt % able.size()];
}

bool has_fence_devices(const ClusterState& state, NodeId id) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  return declaration != nullptr && !declaration->fencing.empty();
}

// Returns why the operator or the limits of R19 forbid fencing this lost node by any means.
std::optional<Notice> fence_policy_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  const ManualFence manual = state.nodes.at(id).loss->manual;
  if (manual == ManualFence::requested) return {};
  if (manual == ManualFence::cancelled) {
    return notice::fence_cancelled_by_operator(node_name(state, id));
  }
  if (!state.is_armed()) return disarm_notice(state);
  const auto limit = fence_blocker(state, now);
  if (!limit) return {};
  return notice::fence_wait_override(*limit, node_name(state, id));
}

// The fence of a lost node is delayed if the node may still be booting after a cold start (R19), if
// it has precedence in a two-node fence race, or if it is back in the ring and its daemon may
// follow.
ClusterTime end_of_fence_delay(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  const Loss& loss = *node.loss;
  const bool may_boot = loss.cold_start || loss.may_be_booting;
  const Duration startup = state.config.cluster.startup_wait;
  const ClusterTime due =
      loss.since + std::max(fence_delay(state, id), may_boot ? startup : Duration(0));
  return node.daemon_down_since ? std::max(due, *node.daemon_down_since + startup) : due;
}

// Returns why this lost node may not be fenced, with the command that ends the wait.
std::optional<Notice> power_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  const Loss& loss = *state.nodes.at(id).loss;
  if (!state.is_accepted()) return start_blocker(state);
  const std::string name = node_name(state, id);
  if (is_replaced(state, id)) return notice::fence_target_replaced(name);
  if (!has_fence_devices(state, id)) return notice::fence_needs_operator(name);
  if (loss.ambiguous && loss.manual != ManualFence::requested) {
    return notice::fence_result_ambiguous(name);
  }
  return fence_policy_blocker(state, id, now);
}

// Returns whether `cluster shutdown` has finished: no VM runs or should run.
bool is_shutdown_complete(const ClusterState& state) {
  return state.shut_down && std::none_of(state.vms.begin(), state.vms.end(), [](const auto& vm) {
           return !vm.second.holders.empty() || should_run(vm.second);
         });
}

// Returns the names of the nodes whose fence counts only after this lost node is confirmed dead
// (R17).
std::vector<std::string> fences_awaiting(const ClusterState& state, NodeId id) {
  std::vector<std::string> names;
  for (const auto& [other, node] : state.nodes) {
    if (node.loss && may_be_off_instead(state, id, *node.loss)) {
      names.push_back(node_name(state, other));
    }
  }
  return names;
}

// Returns whether a newly declared VM waits, because it may already run on the node (R5).
bool is_report_awaited(const ClusterState& state, NodeId id) {
  return std::ranges::any_of(state.vms.in(VmSet::awaiting), [&](const auto& vm) {
    return should_run(vm.second) && vm.second.awaiting.contains(id);
  });
}

bool holds_vms_or_copies(const ClusterState& state, const NodeBoot& host) {
  return holds_vms(state, host) ||
         std::ranges::any_of(state.vms.in(VmSet::busy), [&](const auto& vm) {
           return vm.second.stale_target && vm.second.stale_target->executor == host;
         });
}

// Returns whether anything that justifies a fence waits for this lost node to be confirmed dead.
bool needs_confirmation(const ClusterState& state, NodeId id) {
  const Loss& loss = *state.nodes.at(id).loss;
  if (loss.manual == ManualFence::requested) return true;
  // After `cluster shutdown`, nodes are expected to be off.
  if (is_shutdown_complete(state)) return false;
  // A missing report does not justify fencing a node that stopped cleanly or is back in the ring.
  const bool awaited = !loss.shut_down_cleanly && !state.view.daemon_down.contains(id) &&
                       is_report_awaited(state, id);
  const bool blocks_other_fence = !fences_awaiting(state, id).empty();
  // A restricted view starts no VM, and only the death of a voter can give it authority (R8).
  if (state.view.authority == Authority::restricted) {
    return !is_satellite(state, id) || blocks_other_fence;
  }
  return awaited || blocks_other_fence || holds_vms_or_copies(state, {id, loss.boot});
}

// Returns whether something waits for this absent node, although it is not going to be fenced now.
bool waits_without_fence(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  if (is_shutdown_complete(state)) return false;
  if (node.loss) {
    if (node.loss->manual != ManualFence::none || node.loss->ambiguous) return false;
    // Even an idle satellite counts against the limit until it is confirmed dead.
    if (is_satellite(state, id) && satellite_loss_blocker(state)) return true;
    return needs_confirmation(state, id) ? fence_blocker(state, now).has_value()
                                         : is_report_awaited(state, id);
  }
  if (is_cluster_powering_off(state)) return false;
  // Fewer than half of the nodes may act only if all others are confirmed dead (R8).
  const bool restricts_view = state.view.authority == Authority::restricted &&
                              state.view.wait_for_all && !has_voter_without_daemon(state) &&
                              !synced_half(state) && !is_satellite(state, id);
  return restricts_view || is_report_awaited(state, id) ||
         holds_vms_or_copies(state, {id, node.boot});
}

// Returns whether this query has reported an "off" that a second one can confirm.
bool has_found_off(const NodeState& node, const PowerWatch& last) {
  return last.status == Power::off && !node.facts.may_sleep &&
         std::ranges::all_of(last.level, [&](const std::string& device) {
           return is_off_trusted(node, device, node.boot);
         });
}

// Queries the power status of a node that has shut down cleanly, or whose fence a limit blocks. A
// query changes nothing, and two "off" results end the wait (R18).
void plan_power_watch(const ClusterState& state, NodeId id, ClusterTime now, PowerPlan& plan) {
  const NodeState& node = state.nodes.at(id);
  if (!state.config.cluster.confirm_power_off || !state.is_armed() || node.power) return;
  if (!is_absent_and_unconfirmed(state, id) || is_replaced(state, id)) return;
  if (!has_fence_devices(state, id) || !waits_without_fence(state, id, now)) return;
  const PowerWatch last = node.power_watch.value_or(PowerWatch{});
  const bool hurries = has_found_off(node, last);
  ClusterTime due =
      node.power_watch ? last.at + (hurries ? kOffInterval : kPowerQueryInterval) : now;
  if (node.loss) due = std::max(due, node.loss->next_attempt);
  if (now < due) return keep_earliest(plan.next, due);
  // The next member in turn may be unable to reach the level that has reported "off".
  const bool repeats =
      hurries && std::ranges::count(fence_executors(state, id), last.executor) != 0;
  if (const auto by = repeats ? last.executor : executor_for(state, id, last.queries)) {
    plan.intents.push_back(OperatePower{PowerOpKind::power_status, {id, node.boot}, *by});
  }
}

void plan_lost(const ClusterState& state, NodeId id, ClusterTime now, PowerPlan& plan) {
  const NodeState& node = state.nodes.at(id);
  const Loss& loss = *node.loss;
  if (node.power || !needs_confirmation(state, id)) return;
  if (power_blocker(state, id, now)) {
    keep_earliest(plan.next, now + kBlockedRecheck);
    return;
  }
  if (loss.next_attempt > now) {
    keep_earliest(plan.next, loss.next_attempt);
    return;
  }
  // During the delay, only the power status is queried. A node that is already off is fenced at
  // once, which does no harm and confirms its death.
  const ClusterTime due = std::max(end_of_fence_delay(state, id),
                                   end_of_watchdog_test(state, node).value_or(ClusterTime{}));
  const bool wait =
      loss.manual != ManualFence::requested && loss.last_status != Power::off && now < due;
  if (wait) keep_earliest(plan.next, due);
  const auto by = executor_for(state, id, wait ? loss.status_queries : loss.attempts);
  if (!by) return;
  plan.intents.push_back(OperatePower{wait ? PowerOpKind::power_status : PowerOpKind::fence,
                                      NodeBoot{id, loss.boot}, *by});
}

void plan_power_on(const ClusterState& state, NodeId id, ClusterTime now, PowerPlan& plan) {
  const NodeState& node = state.nodes.at(id);
  if (!node.power_on_due || node.power || !state.is_armed() || member_of(state, id) != nullptr) {
    return;
  }
  if (is_shutdown_complete(state)) return;
  if (node.power_on_attempts > 0 && node.settle_until > now) {
    keep_earliest(plan.next, node.settle_until);
    return;
  }
  const auto by = executor_for(state, id, node.power_on_attempts);
  if (!by) return;
  plan.intents.push_back(
      OperatePower{PowerOpKind::power_on, NodeBoot{id, *node.power_on_due}, *by});
}

// Plans the fence that an operator has requested for a node in the ring.
void plan_requested_fence(const ClusterState& state, NodeId id, PowerPlan& plan) {
  const NodeState& node = state.nodes.at(id);
  const bool in_ring = node.fence_requested && (in_view(state, {id, *node.fence_requested}) ||
                                                state.view.daemon_down.contains(id));
  if (!in_ring || node.loss || node.power) return;
  const auto by = executor_for(state, id, 0);
  if (by)
    plan.intents.push_back(OperatePower{PowerOpKind::fence, {id, *node.fence_requested}, *by});
}

void plan_daemon_down(const ClusterState& state, NodeId id, ClusterTime now, PowerPlan& plan) {
  const auto fence = daemon_down_fence(state, id, now);
  const NodeState& node = state.nodes.at(id);
  if (!fence || node.power || node.fence_requested) return;
  // A node that has only a watchdog is reset through plan_lease_ends().
  if (!fence->blocked_by && !has_fence_devices(state, id)) return;
  if (now < fence->due || fence->blocked_by) {
    keep_earliest(plan.next,
                  std::max(fence->due, now + (fence->blocked_by ? kBlockedRecheck : Duration(0))));
    return;
  }
  const auto by = executor_for(state, id, 0);
  if (by) plan.intents.push_back(OperatePower{PowerOpKind::fence, {id, node.boot}, *by});
}

// Returns when the rules allow a fence of the node, or nullopt if nothing requires one.
std::optional<PendingFence> allowed_fence(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  // This fence may itself have exhausted fencing.max_per_hour.
  if (node.power && node.power->kind == PowerOpKind::fence) return PendingFence{now, {}};
  if (!node.loss && awaits_watchdog_reset(state, id, now)) {
    return PendingFence{now, disarm_notice(state)};
  }
  if (!node.loss) return daemon_down_fence(state, id, now);
  if (!needs_confirmation(state, id)) return std::nullopt;
  const bool requested = node.loss->manual == ManualFence::requested;
  return PendingFence{requested ? now : end_of_fence_delay(state, id),
                      fence_policy_blocker(state, id, now)};
}

Notice describe_next_attempt(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const Loss& loss = *node.loss;
  const Duration startup = state.config.cluster.startup_wait;
  const auto until = [&](ClusterTime due) {
    return std::chrono::seconds((due - now).count() / 1000 + 1);
  };
  if (node.daemon_down_since && now < *node.daemon_down_since + startup) {
    return notice::fence_waits_for_daemon(until(*node.daemon_down_since + startup));
  }
  if ((loss.cold_start || loss.may_be_booting) && loss.last_status != Power::off &&
      now < loss.since + startup) {
    return notice::fence_waits_for_boot(until(loss.since + startup));
  }
  if (const auto end = end_of_watchdog_test(state, node); end && now < *end) {
    return notice::fence_waits_for_drill(until(*end));
  }
  const ClusterTime first = loss.since + fence_delay(state, id);
  if (loss.attempts == 0 && now < first) return notice::fence_waits_for_priority(until(first));
  return notice::fence_attempt_pending(loss.attempts + 1);
}

// Returns why the fence devices have not confirmed the death of this lost node yet.
Notice describe_device_wait(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const Loss& loss = *node.loss;
  if (cannot_run_vms(state, id) && !needs_confirmation(state, id)) {
    return notice::fence_spares_quorum_node(node_name(state, id));
  }
  if (auto blocker = power_blocker(state, id, now)) return *blocker;
  if (node.power && node.power->kind == PowerOpKind::fence) {
    return notice::fence_in_progress(node_name(state, node.power->executor.node),
                                     loss.last_failure);
  }
  if (!needs_confirmation(state, id)) {
    if (is_shutdown_complete(state)) return shutdown_notice(state).value();
    if (state.view.authority == Authority::restricted) return view_blocker(state).value();
    return notice::fence_not_needed(node_name(state, id));
  }
  Notice next = describe_next_attempt(state, id, now);
  if (!loss.last_failure) return next;
  return notice::fence_wait_after_failure(next, *loss.last_failure);
}

// Returns whether a fence that has not failed yet, or the watchdog, is expected to confirm the
// death of this lost node. An operator's confirmation would then be a needless risk.
bool is_confirmation_expected(const ClusterState& state, NodeId id, ClusterTime now) {
  if (!state.is_accepted()) return false;
  const auto watchdog = describe_watchdog_wait(state, id, now);
  const bool reset_has_failed =
      watchdog == notice::watchdog_wait_for_majority && sign_of_life(state, id);
  if (watchdog && !reset_has_failed && can_confirm_by_watchdog(state, id) &&
      !fence_policy_blocker(state, id, now)) {
    return true;
  }
  return !power_blocker(state, id, now) && !state.nodes.at(id).loss->last_failure &&
         !fence_executors(state, id).empty();
}

Notice describe_death_wait(const ClusterState& state, NodeId id, ClusterTime now,
                           bool names_command) {
  const std::string name = node_name(state, id);
  Notice wait = describe_device_wait(state, id, now);
  const bool devices_cannot_confirm =
      wait == notice::fence_needs_operator || wait == notice::fence_result_ambiguous;
  // Any other blocker has its own command, but an untrusted state also needs this confirmation.
  bool has_command =
      !devices_cannot_confirm && state.is_accepted() && power_blocker(state, id, now).has_value();
  const bool has_devices = has_fence_devices(state, id);
  const auto watchdog = describe_watchdog_wait(state, id, now);
  // The members end a lease only if something waits for the confirmation.
  if (watchdog && (!has_devices || needs_confirmation(state, id))) {
    wait = has_devices ? notice::fence_wait_with_watchdog(wait, *watchdog) : *watchdog;
    has_command = has_command && has_devices;
  }
  if (!has_command && (devices_cannot_confirm || needs_confirmation(state, id)) &&
      !is_confirmation_expected(state, id, now)) {
    wait = names_command ? notice::fence_wait_confirm_dead(wait, name)
                         : notice::fence_wait_for_operator(wait);
  }
  if (const auto others = fences_awaiting(state, id); !others.empty()) {
    wait = notice::fence_wait_blocks_others(wait, name, others);
  }
  const auto heartbeat = sign_of_life(state, id);
  return heartbeat ? notice::fence_wait_node_isolated(*heartbeat, wait) : wait;
}

}  // namespace

PowerPlan plan_power(const ClusterState& state, ClusterTime now) {
  PowerPlan plan;
  if (!state.is_accepted()) return plan;
  bool busy = false;
  for (const auto& [id, node] : state.nodes) {
    if (!node.loss) continue;
    busy = busy || needs_confirmation(state, id);
    plan_lost(state, id, now, plan);
  }
  for (const auto& [id, node] : state.nodes) {
    plan_requested_fence(state, id, plan);
    plan_daemon_down(state, id, now, plan);
    plan_power_on(state, id, now, plan);
    plan_power_watch(state, id, now, plan);
  }
  plan_device_monitoring(state, now, busy, plan);
  return plan;
}

LeaseEnds plan_lease_ends(const ClusterState& state, ClusterTime now) {
  LeaseEnds plan;
  if (!state.is_accepted()) return plan;
  for (const auto& [id, node] : state.nodes) {
    if (in_view(state, {id, node.boot}) || !can_confirm_by_watchdog(state, id)) continue;
    const auto fence = allowed_fence(state, id, now);
    if (!fence) continue;
    if (now < fence->due) {
      keep_earliest(plan.next, fence->due);
    } else if (fence->blocked_by) {
      keep_earliest(plan.next, now + kBlockedRecheck);
    } else {
      plan.nodes.insert(id);
    }
  }
  return plan;
}

Notice describe_fence_wait(const ClusterState& state, NodeId id, ClusterTime now) {
  return describe_death_wait(state, id, now, /*names_command=*/true);
}

Notice describe_fence_wait_in_alarm(const ClusterState& state, NodeId id, ClusterTime now) {
  return describe_death_wait(state, id, now, /*names_command=*/false);
}

Notice describe_rejoin_wait(const ClusterState& state, NodeId id, ClusterTime now) {
  if (auto disarmed = disarm_notice(state)) return std::move(*disarmed);
  const NodeState& node = state.nodes.at(id);
  const Notice wait = notice::rejoin_wait(std::chrono::ceil<std::chrono::seconds>(
      std::max(node.clean_shutdown->deadline - now, Duration(0))));
  const bool is_watched = state.config.cluster.confirm_power_off && has_fence_devices(state, id);
  if (is_watched && (!node.power_watch || has_found_off(node, *node.power_watch))) return wait;
  const bool is_on = node.power_watch && node.power_watch->status == Power::on;
  return (is_on ? notice::rejoin_wait_powered_on : notice::fence_wait_confirm_dead)(
      wait, node_name(state, id));
}

}  // namespace clusterd
