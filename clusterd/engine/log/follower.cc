#include "clusterd/engine/log/follower.h"

#include <algorithm>
#include <utility>

#include "clusterd/notices/satellites.h"

namespace clusterd {

Follower::Change Follower::on(StepContext& context, const RelayProgress& progress) {
  // This only limits how long a satellite that is cut off continues to act on its own VMs (S3). S1
  // and S2 need no clock, because it remains their holder until it is confirmed dead.
  constexpr Duration kQuorumLease{10000};
  const bool was_quorate = view_.quorum.quorate;
  quorate_until_ = std::max(quorate_until_, progress.requested_at + kQuorumLease);
  advance_clock(context.now());
  const std::optional<Ack> before = std::exchange(voters_, progress.voters);
  if (before) {
    const bool is_same = before->applied == voters_->applied &&
                         before->durable == voters_->durable && was_quorate == view_.quorum.quorate;
    return is_same ? Change::none : Change::progressed;
  }
  view_.members = {{context.self().node, 0}};
  view_.ring = {context.self().node};
  reasons_logged_.clear();
  context.set_waiting(std::nullopt);
  context.forget_proposals();
  return Change::attached;
}

// The quorum does not end with the link, so that a change of the relay cancels no migration.
void Follower::on(StepContext& context, const RelayLost& event) {
  voters_.reset();
  const Notice waiting = notice::waiting_for_relay(event.reason);
  context.set_waiting(waiting);
  if (reasons_logged_.emplace(event.reason.code()).second) context.log(waiting);
}

void Follower::reconcile(StepContext& context, LogIndex durable) {
  // This is longer than ack_timeout, because a slow satellite delays only its own VMs.
  constexpr Duration kDiskTimeout{20000};
  if (view_.quorum.quorate) context.wake_at(quorate_until_);
  const LogIndex needed = std::max(context.state().durable_floor, protected_at_);
  if (!follows_log() || durable >= needed) return awaited_.reset();
  if (!awaited_ || durable >= awaited_->first) awaited_.emplace(needed, context.now());
  const Instant due = awaited_->second + kDiskTimeout;
  if (context.now() < due) return context.wake_at(due);
  context.emit(Exit{1, notice::exit_disk_too_slow(kDiskTimeout)});
}

}  // namespace clusterd
