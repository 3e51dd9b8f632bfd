#include "clusterd/engine/replica/snapshot_sender.h"

namespace clusterd {

bool needs_snapshot(const ClusterState& state, NodeId id, const Member& member) {
  const NodeState& node = state.nodes.at(id);
  return member.phase == MemberPhase::joining && member.boot != BootId{} &&
         member.feature_level >= state.feature_level && node.machine == member.machine &&
         !node.dead.contains(member.boot);
}

// The same joiners get one transfer at a time in each epoch. It is repeated after a timeout.
void SnapshotSender::reconcile(StepContext& context) {
  constexpr Duration kTransferTimeout{30000};
  if (!context.is_coordinator()) return;
  Joiners joiners;
  for (const auto& [id, member] : context.state().view.members) {
    if (needs_snapshot(context.state(), id, member)) joiners.emplace_back(id, member.incarnation);
  }
  if (joiners.empty()) return;
  const auto [transfer, is_new] =
      started_at_.try_emplace({context.epoch(), std::move(joiners)}, context.now());
  if (!is_new && context.now() - transfer->second < kTransferTimeout) {
    return context.wake_at(transfer->second + kTransferTimeout);
  }
  transfer->second = context.now();
  context.multicast(SnapshotBarrier{(context.self().incarnation.value << 16) + next_barrier_++});
}

}  // namespace clusterd
