#include "clusterd/engine/vm/lifecycle/stuck_start_exit.h"
#include "clusterd/engine/vm/constraints/fitness.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/stuck_start.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/fencing.h"
#include "clusterd/notices/hung_libvirt.h"

namespace clusterd {
namespace {

bool can_start_elsewhere(const ClusterState& state, const VmId& id, const VmState& vm,
                         ClusterTime now) {
  if (!should_run(vm)) return false;
  return std::ranges::any_of(state.view.members, [&](const auto& member) {
    const NodeId node = member.first;
    return node != vm.operation->executor.node && !check_constraints(state, id, node, now);
  });
}

std::optional<PendingFence> useful_stuck_start_fence(const ClusterState& state, NodeId id,
                                                     ClusterTime now) {
  auto fence = stuck_start_fence(state, id, now);
  if (!fence || fence->blocked_by) return fence;
  const bool helps = std::ranges::any_of(state.vms.in(VmSet::busy), [&](const auto& vm) {
    const auto& open = vm.second.operation;
    return open && open->executor.node == id && is_stuck_start(state, *open) &&
           can_start_elsewhere(state, vm.first, vm.second, now);
  });
  if (!helps) fence->blocked_by = notice::stuck_start_no_other_node();
  return fence;
}

}  // namespace

void StuckStartExit::reconcile(StepContext& context) {
  // This covers differences in cluster time, and lets a new daemon try to resolve the start.
  constexpr Duration kMargin{5000};
  const ClusterTime now = context.cluster_now();
  std::optional<PendingFence> fence;
  if (context.may_act() && context.state().is_accepted() && !context.stopping()) {
    fence = useful_stuck_start_fence(context.state(), context.self().node, now);
  }
  if (!fence || fence->blocked_by || now < fence->due) {
    if (fence)
      context.wake_at(std::max(fence->due, now + (fence->blocked_by ? kMargin : Duration(0))));
    return due_since_.reset();
  }
  if (!due_since_) due_since_ = context.now();
  if (context.now() < *due_since_ + kMargin) return context.wake_at(*due_since_ + kMargin);
  context.emit(Exit{kExitForFence, notice::exit_for_stuck_start(kPauseForFence)});
}

std::optional<Notice> describe_stuck_start_fence(const ClusterState& state, NodeId id,
                                                 ClusterTime now) {
  const auto fence = useful_stuck_start_fence(state, id, now);
  if (!fence) return std::nullopt;
  const std::string name = node_name(state, id);
  if (const auto& power = state.nodes.at(id).power; power && power->kind == PowerOpKind::fence) {
    return notice::fence_started(name, node_name(state, power->executor.node));
  }
  if (fence->blocked_by) return notice::stuck_start_fence_blocked(name, *fence->blocked_by);
  const Duration remaining = std::max(fence->due - now, Duration(0));
  return notice::stuck_start_fence_due(name, std::chrono::ceil<std::chrono::seconds>(remaining));
}

}  // namespace clusterd
