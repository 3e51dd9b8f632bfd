#include <algorithm>

#include "clusterd/engine/calibration.h"
#include "clusterd/engine/heartbeat.h"
#include "clusterd/engine/lease.h"
#include "clusterd/engine/planner.h"
#include "clusterd/engine/queries.h"
#include "clusterd/engine/unmanaged.h"

namespace clusterd {
namespace {

constexpr Duration kLookAgain{60000};  // at what holds a fence back

std::optional<NodeId> executor(const ClusterState& state, NodeId target, std::uint32_t attempt) {
  const std::vector<NodeId> able = fence_executors(state, target);
  if (able.empty()) return std::nullopt;
  return able[attempt % able.size()];
}

// Why nothing may be done to this lost host now; empty: go on.
std::string power_brake(const ClusterState& state, NodeId id, ClusterTime now) {
  const Loss& loss = *state.nodes.at(id).loss;
  if (!state.accepted) return start_brake(state);
  if (is_replaced(state, id)) {
    return "another machine has its place: `clusterctl node confirm-dead " + node_name(state, id) +
           "` when the old one is off";
  }
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr || declaration->fencing.empty()) {
    return "it has no fence device: `clusterctl node confirm-dead " + node_name(state, id) +
           "` when it is off";
  }
  if (loss.ordered) return {};
  if (loss.mistakable) {
    return "another host died while it was being fenced, perhaps switched off in its place: see "
           "that "
           "it is off, then `clusterctl node confirm-dead " +
           node_name(state, id) + "`";
  }
  if (loss.held) {
    return "an operator called its fence off: `clusterctl node fence " + node_name(state, id) +
           "` goes on";
  }
  if (!state.armed) return disarm_text(state);
  return fence_brake(state, now);
}

// `cluster shutdown` has ended: no VM runs, or is to run.
bool is_off(const ClusterState& state) {
  return state.shut_down && std::none_of(state.vms.begin(), state.vms.end(), [](const auto& vm) {
           return !vm.second.holders.empty() || should_run(vm.second);
         });
}

bool needs_proof(const ClusterState& state, NodeId id) {
  const Loss& loss = *state.nodes.at(id).loss;
  // Who is off when all is switched off is where he should be.
  if (!loss.ordered && is_off(state)) return false;
  const Host host{id, loss.boot};
  // A new VM may run there; who is back in the ring, or left in peace, is no danger to be ended.
  const bool awaited = !loss.said_goodbye && !state.view.ring_only.contains(id) &&
                       std::any_of(state.vms.begin(), state.vms.end(), [&](const auto& vm) {
                         return should_run(vm.second) && vm.second.awaiting.contains(id);
                       });
  const bool explains = std::any_of(state.nodes.begin(), state.nodes.end(), [&](const auto& other) {
    return other.second.loss && may_be_off_instead(state, id, *other.second.loss);
  });
  // A copy that a failed migration has left there.
  const bool copies = std::any_of(state.vms.begin(), state.vms.end(), [&](const auto& vm) {
    return vm.second.leftover && vm.second.leftover->executor == host;
  });
  return loss.ordered || state.view.authority == Authority::restricted || awaited || explains ||
         copies || holds_vms(state, host);
}

void plan_lost(const ClusterState& state, NodeId id, ClusterTime now, PowerPlan& plan) {
  const NodeState& node = state.nodes.at(id);
  const Loss& loss = *node.loss;
  if (node.power || !needs_proof(state, id)) return;
  if (!power_brake(state, id, now).empty()) {
    sooner(plan.next, now + kLookAgain);
    return;
  }
  if (loss.next_attempt > now) {
    sooner(plan.next, loss.next_attempt);
    return;
  }
  // At a cold start a missing host may still be booting: look first, act after startup_wait
  // (R19). So does the lesser of two nodes that have lost each other. A host that reads off is
  // fenced at once: that costs it nothing and proves its death.
  // One that is back in the ring, and whose daemon is not, may still say that nothing was lost.
  const bool may_boot = loss.cold_start || loss.look_first;
  const Duration startup = state.config.cluster.startup_wait;
  ClusterTime patience =
      loss.since + std::max(fence_delay(state, id), may_boot ? startup : Duration(0));
  if (node.unmanaged_since) patience = std::max(patience, *node.unmanaged_since + startup);
  const bool wait = !loss.ordered && loss.last_reading != Power::off && now < patience;
  if (wait) sooner(plan.next, patience);
  const auto by = executor(state, id, wait ? loss.readings : loss.attempts);
  if (!by) return;
  plan.intents.push_back(OperatePower{wait ? PowerOpKind::read_power : PowerOpKind::fence,
                                      Host{id, loss.boot}, *by});
}

void plan_power_on(const ClusterState& state, NodeId id, ClusterTime now, PowerPlan& plan) {
  const NodeState& node = state.nodes.at(id);
  if (!node.power_on_due || node.power || !state.armed || member_of(state, id) != nullptr) return;
  if (is_off(state)) return;  // the hosts are being switched off
  if (node.power_on_attempts > 0 && node.settle_until > now) {
    sooner(plan.next, node.settle_until);
    return;
  }
  const auto by = executor(state, id, node.power_on_attempts);
  if (!by) return;
  plan.intents.push_back(OperatePower{PowerOpKind::power_on, Host{id, *node.power_on_due}, *by});
}

// The operator wants a host off that is alive.
void plan_ordered(const ClusterState& state, NodeId id, PowerPlan& plan) {
  const NodeState& node = state.nodes.at(id);
  const bool there = node.fence_ordered && (in_view(state, {id, *node.fence_ordered}) ||
                                            state.view.ring_only.contains(id));
  if (!there || node.loss || node.power) return;
  const auto by = executor(state, id, 0);
  if (by) plan.intents.push_back(OperatePower{PowerOpKind::fence, {id, *node.fence_ordered}, *by});
}

void plan_unmanaged(const ClusterState& state, NodeId id, ClusterTime now, PowerPlan& plan) {
  const auto fence = fence_of_unmanaged(state, id, now);
  const NodeState& node = state.nodes.at(id);
  if (!fence || node.power || node.fence_ordered) return;
  if (now < fence->due || !fence->hindered.empty()) {
    sooner(plan.next,
           std::max(fence->due, now + (fence->hindered.empty() ? Duration(0) : kLookAgain)));
    return;
  }
  const auto by = executor(state, id, 0);
  if (by) plan.intents.push_back(OperatePower{PowerOpKind::fence, {id, node.boot}, *by});
}

// What stands between this lost host and a fence.
std::string wait_for_fence(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const Loss& loss = *node.loss;
  if (const std::string brake = power_brake(state, id, now); !brake.empty()) return brake;
  std::string text;
  if (node.power && node.power->kind == PowerOpKind::fence) {
    text = "it is being fenced by " + node_name(state, node.power->executor.node);
    return loss.last_failure.empty() ? text : text + "; last: " + loss.last_failure;
  }
  if (!needs_proof(state, id)) {
    if (is_off(state)) return shutdown_text(state);
    return "no VM can be on it, so it is not fenced: repair it, or `clusterctl node fence " +
           node_name(state, id) + "`";
  }
  const Duration startup = state.config.cluster.startup_wait;
  const ClusterTime back = node.unmanaged_since ? *node.unmanaged_since + startup : ClusterTime{};
  const ClusterTime first = loss.since + fence_delay(state, id);
  const auto fenced = [&](ClusterTime due) {
    return "it is fenced in " + std::to_string((due - now).count() / 1000 + 1) + " s";
  };
  if (now < back) {
    text = "it is back in the ring, its daemon is not: " + fenced(back);
  } else if ((loss.cold_start || loss.look_first) && loss.last_reading != Power::off &&
             now < loss.since + startup) {
    text = "it may be on its way back: " + fenced(loss.since + startup);
  } else if (loss.attempts == 0 && now < first) {
    text = "it goes first if it is alive, as its VMs matter more: " + fenced(first) +
           " (priority_delay)";
  } else {
    text = "fencing attempt " + std::to_string(loss.attempts + 1) + " follows";
  }
  if (loss.last_failure.empty()) return text;
  return text + "; last: " + loss.last_failure + "; or see that it is off, then `clusterctl node " +
         "confirm-dead " + node_name(state, id) + "`";
}

}  // namespace

PowerPlan plan_power(const ClusterState& state, ClusterTime now) {
  PowerPlan plan;
  if (!state.accepted) return plan;
  bool busy = false;
  for (const auto& [id, node] : state.nodes) {
    if (!node.loss) continue;
    busy = busy || needs_proof(state, id);
    plan_lost(state, id, now, plan);
  }
  for (const auto& [id, node] : state.nodes) {
    plan_ordered(state, id, plan);
    plan_unmanaged(state, id, now, plan);
    plan_power_on(state, id, now, plan);
  }
  plan_calibration(state, now, busy, plan);
  return plan;
}

std::string fence_wait(const ClusterState& state, NodeId id, ClusterTime now) {
  const std::string alive = sign_of_life(state, id);
  const std::string cut_off = alive.empty() ? "" : "cut off, not dead: " + alive + "; ";
  const std::string watchdog = watchdog_wait(state, id, now);
  if (watchdog.empty()) return cut_off + wait_for_fence(state, id, now);
  const NodeDeclaration* declaration = node_declaration(state, id);
  const bool fenced = declaration != nullptr && !declaration->fencing.empty();
  return cut_off +
         (fenced ? wait_for_fence(state, id, now) + "; if that fails, " + watchdog : watchdog);
}

}  // namespace clusterd
