#include "clusterd/engine/cluster/fencing/member_fence.h"

#include <algorithm>

#include "clusterd/engine/cluster/fencing/drill_fence.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/storage.h"

namespace clusterd {
namespace {

// Returns whether the node has a fencing level whose "off" would confirm its death (R17).
bool has_trusted_level(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  const NodeDeclaration* declaration = node_declaration(state, id);
  if (declaration == nullptr || node.facts.may_sleep) return false;
  return std::ranges::any_of(declaration->fencing, [&](const auto& level) {
    return std::ranges::all_of(
        level, [&](const std::string& device) { return is_off_trusted(node, device, node.boot); });
  });
}

// With two_node, Corosync keeps the other node quorate although it is no majority.
bool is_needed_for_quorum(const ClusterState& state, NodeId id) {
  if (synced_vote_majority(state, id)) return false;
  const bool others_synced = std::ranges::all_of(state.view.votes, [&](const auto& other) {
    return other.first == id || synced_voter(state, other.first) != nullptr;
  });
  return state.view.votes.size() != 2 || !others_synced || member_losing_quorum(state, id);
}

bool has_recent_announcement(const NodeState& node, ClusterTime now) {
  const auto& announced = node.announced_exit;
  return announced && announced->boot == node.boot && !node.dead.contains(node.boot) &&
         now < announced->at + pause_for_fence(node);
}

bool has_open_announcement(const NodeState& node, ClusterTime now) {
  return has_recent_announcement(node, now) && node.settle_until <= node.announced_exit->at;
}

}  // namespace

Duration pause_for_fence(const NodeState& node) {
  constexpr Duration kShortestPause{60000};
  if (!may_be_armed(node)) return kShortestPause;
  const Duration wait = shortest_wait(node.watchdog->lease, node.watchdog->timeout);
  // In a drill, the devices begin only at the end of that wait.
  const bool is_drill = node.announced_exit && node.announced_exit->cause == FenceExitCause::drill;
  return is_drill ? wait + kShortestPause : std::max(kShortestPause, wait);
}

std::optional<Notice> member_fence_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  if (state.is_armed() && !has_trusted_level(state, id) && !can_confirm_by_watchdog(state, id)) {
    return notice::member_fence_no_trusted_device();
  }
  return member_outage_blocker(state, id, now);
}

std::optional<Notice> member_outage_blocker(const ClusterState& state, NodeId id, ClusterTime now) {
  if (!state.is_armed()) return disarm_notice(state);
  if (is_needed_for_quorum(state, id)) return notice::member_fence_needed_for_quorum();
  for (const auto& [other, node] : state.nodes) {
    // The fence of a lost node may be retried for hours, so only that of a member counts.
    if (other != id && has_open_announcement(node, now)) {
      return notice::member_fence_other_node_first(node_name(state, other));
    }
  }
  return fence_blocker(state, now);
}

std::optional<PendingFence> announced_fence(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  if (node.loss || !node.daemon_died || !has_open_announcement(node, now)) return std::nullopt;
  return PendingFence{end_of_watchdog_test(state, node).value_or(node.announced_exit->at),
                      member_fence_blocker(state, id, now)};
}

bool awaits_watchdog_reset(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  return node.daemon_down_since && may_be_armed(node) && has_recent_announcement(node, now);
}

std::optional<Notice> on(ApplyContext& entry, const AnnounceFenceExit& body) {
  ClusterState& state = entry.state;
  const Member* member = synced_member(state, entry.sender);
  if (member == nullptr) return notice::sender_not_synced();
  if (member->incarnation != entry.message.incarnation) return notice::sender_not_member();
  if (body.cause == FenceExitCause::drill) return notice::drill_not_due();
  if (auto blocker = member_fence_blocker(state, entry.sender, state.time)) return blocker;
  // Since the sender decided, the storage may have returned, and may even have been lost again.
  if (body.cause == FenceExitCause::lost_storage) {
    const std::vector<StorageLoss> losses = storage_losses(state, entry.sender);
    if (losses.empty() || losses.front().due > state.time) return notice::storage_loss_ended();
  }
  state.nodes.at(entry.sender).announced_exit =
      AnnouncedExit{body.cause, member->boot, member->incarnation, state.time};
  return std::nullopt;
}

}  // namespace clusterd
