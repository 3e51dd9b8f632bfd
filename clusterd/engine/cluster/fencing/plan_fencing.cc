#include "clusterd/engine/cluster/fencing/plan_fencing.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/daemon_down.h"
#include "clusterd/engine/cluster/fencing/device_monitor.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/fencing.h"

namespace clusterd {
namespace {

constexpr Duration kBlockedRecheck{60000};  // how often a blocked fence is evaluated again

std::optional<NodeId> executor_for(const ClusterState& state, NodeId target,
                                   std::uint32_t attempt) {
  const std::vector<NodeId> able = fence_executors(state, target);
  if (able.empty()) return std::nullopt;
  return able[attempt % able.size()];
}

// Returns why no power operation may start for this lost node.
std::optional<Notice> power_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  const Loss& loss = *state.nodes.at(id).loss;
  if (!state.is_accepted()) return start_blocker(state);
  const std::string name = node_name(state, id);
  if (is_replaced(state, id)) return notice::fence_target_replaced(name);
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr || declaration->fencing.empty()) {
    return notice::fence_needs_operator(name);
  }
  if (loss.manual == ManualFence::requested) return {};
  if (loss.ambiguous) return notice::fence_result_ambiguous(name);
  if (loss.manual == ManualFence::cancelled) return notice::fence_cancelled_by_operator(name);
  if (!state.is_armed()) return disarm_notice(state);
  return fence_blocker(state, now);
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

// Returns whether anything waits for this lost node to be confirmed dead.
bool needs_confirmation(const ClusterState& state, NodeId id) {
  const Loss& loss = *state.nodes.at(id).loss;
  if (loss.manual == ManualFence::requested) return true;
  // After `cluster shutdown`, nodes are expected to be off.
  if (is_shutdown_complete(state)) return false;
  const NodeBoot host{id, loss.boot};
  // A newly declared VM may already run there. That does not justify fencing a node that stopped
  // cleanly or is back in the ring.
  const bool awaited = !loss.shut_down_cleanly && !state.view.daemon_down.contains(id) &&
                       std::ranges::any_of(state.vms.in(VmSet::awaiting), [&](const auto& vm) {
                         return should_run(vm.second) && vm.second.awaiting.contains(id);
                       });
  const bool blocks_other_fence = !fences_awaiting(state, id).empty();
  const bool has_stale_target = std::ranges::any_of(state.vms.in(VmSet::busy), [&](const auto& vm) {
    return vm.second.stale_target && vm.second.stale_target->executor == host;
  });
  return state.view.authority == Authority::restricted || awaited || blocks_other_fence ||
         has_stale_target || holds_vms(state, host);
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
  // The fence is delayed if the node may still be booting after a cold start (R19), if it has
  // precedence in a two-node fence race, or if it is back in the ring and its daemon may follow.
  // Meanwhile only its power status is queried. A node that is already off is fenced at once, which
  // does no harm and confirms its death.
  const bool may_boot = loss.cold_start || loss.may_be_booting;
  const Duration startup = state.config.cluster.startup_wait;
  ClusterTime due = loss.since + std::max(fence_delay(state, id), may_boot ? startup : Duration(0));
  if (node.daemon_down_since) due = std::max(due, *node.daemon_down_since + startup);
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
  if (now < fence->due || fence->blocked_by) {
    keep_earliest(plan.next,
                  std::max(fence->due, now + (fence->blocked_by ? kBlockedRecheck : Duration(0))));
    return;
  }
  const auto by = executor_for(state, id, 0);
  if (by) plan.intents.push_back(OperatePower{PowerOpKind::fence, {id, node.boot}, *by});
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
  const ClusterTime first = loss.since + fence_delay(state, id);
  if (loss.attempts == 0 && now < first) return notice::fence_waits_for_priority(until(first));
  return notice::fence_attempt_pending(loss.attempts + 1);
}

// Returns why the fence devices have not confirmed the death of this lost node yet.
Notice describe_device_wait(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const Loss& loss = *node.loss;
  if (auto blocker = power_blocker(state, id, now)) return *blocker;
  if (node.power && node.power->kind == PowerOpKind::fence) {
    return notice::fence_in_progress(node_name(state, node.power->executor.node),
                                     loss.last_failure);
  }
  if (!needs_confirmation(state, id)) {
    if (is_shutdown_complete(state)) return shutdown_notice(state).value();
    return notice::fence_not_needed(node_name(state, id));
  }
  Notice next = describe_next_attempt(state, id, now);
  if (!loss.last_failure) return next;
  return notice::fence_wait_after_failure(node_name(state, id), next, *loss.last_failure);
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
  }
  plan_device_monitoring(state, now, busy, plan);
  return plan;
}

Notice describe_fence_wait(const ClusterState& state, NodeId id, ClusterTime now) {
  Notice wait = describe_device_wait(state, id, now);
  if (const auto watchdog = describe_watchdog_wait(state, id, now)) {
    const NodeDeclaration* declaration = node_declaration(state, id);
    const bool has_devices = declaration != nullptr && !declaration->fencing.empty();
    wait = has_devices ? notice::fence_wait_with_watchdog(wait, *watchdog) : *watchdog;
  }
  if (const auto others = fences_awaiting(state, id); !others.empty()) {
    wait = notice::fence_wait_blocks_others(wait, node_name(state, id), others);
  }
  const auto heartbeat = sign_of_life(state, id);
  return heartbeat ? notice::fence_wait_node_isolated(*heartbeat, wait) : wait;
}

}  // namespace clusterd
