#include "clusterd/engine/log/snapshot_sender.h"

#include <algorithm>

namespace clusterd {

bool needs_snapshot(const ClusterState& state, NodeId id, const Member& member) {
  const NodeState& node = state.nodes.at(id);
  return member.phase == MemberPhase::joining && member.boot != BootId{} &&
         member.feature_level >= state.feature_level && node.machine == member.machine &&
         !node.dead.contains(member.boot);
}

// One transfer serves all who are joining when it begins, however many of them finish first. It is
// repeated only for a new joiner, in a new epoch, or when it has made no progress for a timeout.
void SnapshotSender::reconcile(StepContext& context) {
  constexpr Duration kTransferTimeout{30000};
  if (!context.is_coordinator()) return;
  Joiners joiners;
  for (const auto& [id, member] : context.state().view.voters) {
    if (needs_snapshot(context.state(), id, member)) joiners.emplace_back(id, member.incarnation);
  }
  if (joiners.empty()) return;
  const bool served = epoch_ == context.epoch() &&
                      std::includes(served_.begin(), served_.end(), joiners.begin(), joiners.end());
  if (served && context.now() - moved_at_ < kTransferTimeout) {
    return context.wake_at(moved_at_ + kTransferTimeout);
  }
  epoch_ = context.epoch();
  served_ = std::move(joiners);
  moved_at_ = context.now();
  context.multicast(SnapshotBarrier{(context.self().incarnation.value << 16) + next_barrier_++});
}

}  // namespace clusterd
