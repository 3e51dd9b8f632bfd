#include "clusterd/engine/cluster/fencing/daemon_down.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/census.h"
#include "clusterd/engine/cluster/fencing/member_fence.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/hold.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/standby_rules.h"

namespace clusterd {
namespace {

// A fence helps only if the fault is local to this node. If the daemon fails on several nodes,
// fencing them one after another would destroy the quorum.
std::optional<Notice> daemon_down_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr ||
      (declaration->fencing.empty() && !can_confirm_by_watchdog(state, id))) {
    return notice::daemon_down_no_fence_device();
  }
  for (const auto& [other, votes] : state.view.votes) {
    if (other == id || synced_member(state, other) != nullptr) continue;
    return notice::daemon_down_on_other_node(node_name(state, other));
  }
  for (const NodeId other : state.view.daemon_down) {
    if (other == id || !is_satellite(state, other) || state.nodes.at(other).clean_shutdown)
      continue;
    return notice::daemon_down_on_other_node(node_name(state, other));
  }
  if (const auto other = member_losing_quorum(state, id)) {
    return notice::daemon_down_needed_for_quorum(node_name(state, *other));
  }
  if (!state.is_armed()) return disarm_notice(state);
  return fence_blocker(state, now);
}

// The destination of an external migration is unknown, so it may be any node without a daemon.
bool may_have_migrated_externally(const VmState& vm) {
  return (vm.hold && follows_migration(vm.hold->cause)) || is_migrating_out(vm);
}

// Returns whether a receiving node is known to run nothing that a fence would end. Its boot has
// completed an inventory before it took the role, but unless the daemon was seen to die, the node
// may have booted again since.
bool has_no_guests(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  if (!node.daemon_died || !node.facts.problem.empty()) return false;
  return node.facts.undeclared.empty() && node.resources.empty() &&
         std::ranges::none_of(state.vms, [&](const auto& vm) {
           return vm.second.holders.contains({id, node.boot}) || vm.second.awaiting.contains(id) ||
                  may_have_migrated_externally(vm.second);
         });
}

// The helpers of a dead daemon, or the threads of a hung one, may still write the replica disks.
// Only the end of the boot proves that they do not. Guests are given up for that only if the policy
// is `fence`, and ahead of their time only if the recovery of other VMs waits.
std::optional<PendingFence> receiving_node_fence(const ClusterState& state, NodeId id,
                                                 ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const ClusterSettings& settings = state.config.cluster;
  for (const auto& [name, plan] : state.sites.plans) {
    if (node.loss || plan.receiving_node != NodeBoot{id, node.boot}) continue;
    const bool may_end_guests =
        settings.on_daemon_death == OnDaemonDeath::fence && waits_for_activation(plan);
    if (!may_end_guests && !has_no_guests(state, id)) continue;
    return PendingFence{end_of_daemon_wait(state, node, kReceivingDaemonWait),
                        daemon_down_blocker(state, id, now), name};
  }
  return std::nullopt;
}

std::optional<PendingFence> default_fence(const ClusterState& state, NodeId id, ClusterTime now) {
  auto fence = census_fence(state, id);
  if (fence && !fence->blocked_by) fence->blocked_by = daemon_down_blocker(state, id, now);
  if (fence && !fence->blocked_by && now > state.nodes.at(id).census->asked + kCensusLifetime) {
    fence->blocked_by = notice::daemon_down_census_outdated();
  }
  return fence;
}

}  // namespace

bool waits_for_activation(const PlanState& plan) {
  return plan.is_owner() && std::ranges::any_of(plan.vms, [](const auto& member) {
           return member.second.disks == DiskRole::activating;
         });
}

ClusterTime end_of_daemon_wait(const ClusterState& state, const NodeState& node, Duration wait) {
  return *node.daemon_down_since +
         (node.daemon_died ? wait : std::max(wait, state.config.cluster.startup_wait));
}

std::optional<NodeId> member_losing_quorum(const ClusterState& state, NodeId id) {
  std::uint64_t remaining = 0;
  for (const auto& [other, votes] : state.view.votes) remaining += other == id ? 0 : votes;
  for (const auto& [other, member] : state.view.voters) {
    const VoteStatus& status = state.nodes.at(other).facts.votes;
    const bool keeps = status.quorum == 0 ? synced_vote_majority(state, id)  // not reported yet
                                          : remaining + status.device_votes >= status.quorum;
    if (!keeps) return other;
  }
  return std::nullopt;
}

std::optional<PendingFence> daemon_down_fence(const ClusterState& state, NodeId id,
                                              ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  if (auto announced = announced_fence(state, id, now); announced && !announced->blocked_by) {
    return announced;
  }
  if (!node.daemon_down_since || is_attended(node)) return {};
  const auto for_plan = receiving_node_fence(state, id, now);
  if (state.config.cluster.on_daemon_death != OnDaemonDeath::fence) {
    return for_plan ? for_plan : default_fence(state, id, now);
  }
  const bool helps = std::ranges::any_of(state.vms.on(id), [&](const auto& vm) {
    return vm.second.holders.contains({id, node.boot}) && should_run(vm.second);
  });
  const ClusterTime due = *node.daemon_down_since + state.config.cluster.timers.rejoin_timeout;
  if (!helps || (for_plan && for_plan->due < due)) return for_plan;
  return PendingFence{due, daemon_down_blocker(state, id, now)};
}

Notice describe_daemon_down(const ClusterState& state, NodeId id, ClusterTime now) {
  if (awaits_watchdog_reset(state, id, now)) return notice::daemon_left_for_reset();
  Notice outlook = daemon_loss_outlook(state, id);
  const auto fence = daemon_down_fence(state, id, now);
  if (!fence) return outlook;
  if (fence->blocked_by) return notice::daemon_down_fence_blocked(outlook, *fence->blocked_by);
  const auto remaining =
      std::chrono::ceil<std::chrono::seconds>(std::max(fence->due - now, Duration(0)));
  if (fence->plan.empty()) return notice::daemon_down_fence_due(outlook, remaining);
  return notice::receiving_node_fence_due(outlook, remaining, fence->plan);
}

}  // namespace clusterd
