#include "clusterd/engine/log/ack_tracker.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/log/replica.h"
#include "clusterd/notices/replica.h"

namespace clusterd {

// Even an entry that nothing waits for (see is_awaited), such as a report, has a timeout. A hung
// coordinator is then demoted when it does not acknowledge a report on which it should have acted.
void AckTracker::on_applied(StepContext& context, const Body& body) {
  constexpr std::size_t kMaxPending = 4096;
  const ClusterState& state = context.state();
  const LogIndex index = state.position.index;
  if (is_awaited(body)) last_awaited_ = index;
  // Each member checks every VM of a change and writes its hook file before it acknowledges.
  constexpr std::ptrdiff_t kVmsPerSecond = 2000;
  const auto* change = std::get_if<ChangeConfiguration>(&body);
  if (change != nullptr && std::ssize(change->upsert.vms) >= kVmsPerSecond) {
    const Duration work(1000 * std::ssize(change->upsert.vms) / kVmsPerSecond);
    timeouts_from_ = std::max(timeouts_from_, context.now() + work);
  }
  const Instant due = last_awaited_ == index ? context.now() : context.now() + kLazySyncDelay;
  while (!pending_applied_.empty() && pending_applied_.back().second >= due) {
    pending_applied_.pop_back();
  }
  pending_applied_.emplace_back(index, due);
  if (pending_applied_.size() > kMaxPending) pending_applied_.pop_front();
  if (state.durable_floor != index) return;
  pending_durable_.emplace_back(index, context.now());
  if (pending_durable_.size() > kMaxPending) pending_durable_.pop_front();
}

bool AckTracker::on(StepContext& context, NodeId sender, const Ack& ack) {
  const Ack before = std::exchange(acks_[sender], ack);
  const std::vector<NodeId>& synced = context.index().synced;
  return all_applied(synced, before.applied.next()) || all_durable(synced, before.durable.next());
}

void AckTracker::reset() {
  acks_.clear();
  pending_applied_.clear();
  pending_durable_.clear();
}

void AckTracker::on_state_replaced(StepContext& context) {
  pending_applied_.clear();
  last_sent_ = Ack{};
  last_awaited_ = context.state().position.index;
}

void AckTracker::on_drained(StepContext& context) {
  constexpr Duration kStall{1000};
  const Instant now = context.now();
  const bool stalled = now - last_drained_ > kStall && now > context.deadline() + kStall;
  if (stalled && timeouts_from_ < now) timeouts_from_ = now;
  last_drained_ = now;
}

// An awaited entry is acknowledged at once, and any other at the next fsync of the log. Anything
// that waits for an entry also waits until the log is on disk up to the durable floor. While that
// write is in progress, no Ack is sent, and one later Ack reports both (R11).
void AckTracker::acknowledge(StepContext& context, const Ack& current, LogIndex sync_requested) {
  if (!context.follows_log()) return;
  const LogIndex floor = context.state().durable_floor;
  const bool report_applied =
      last_sent_.applied < std::max(last_awaited_, sync_requested) && current.durable >= floor;
  const bool report_durable =
      last_sent_.durable < current.durable && last_sent_.durable < std::max(last_awaited_, floor);
  if (!report_applied && !report_durable) return;
  last_sent_ = current;
  context.multicast(current);
}

void AckTracker::demote_laggards(StepContext& context) {
  if (!context.may_act()) return;
  const std::vector<NodeId>& synced = context.index().synced;
  while (!pending_applied_.empty() && all_applied(synced, pending_applied_.front().first)) {
    pending_applied_.pop_front();
  }
  while (!pending_durable_.empty() && all_durable(synced, pending_durable_.front().first)) {
    pending_durable_.pop_front();
  }
  // The k-th synced member waits for k timeouts, so that normally only the coordinator acts.
  const std::int64_t turn = std::ranges::find(synced, context.self().node) - synced.begin() + 1;
  const Duration timeout = context.timers().ack_timeout * turn;
  const auto is_overdue = [&](const Pending& pending) {
    if (pending.empty()) return false;
    const Instant due = std::max(pending.front().second, timeouts_from_) + timeout;
    if (context.now() < due) context.wake_at(due);
    return context.now() >= due;
  };
  const bool applied_overdue = is_overdue(pending_applied_);
  const bool durable_overdue = is_overdue(pending_durable_);
  if (!applied_overdue && !durable_overdue) return;
  for (const auto& [id, member] : context.state().view.voters) {
    if (member.phase != MemberPhase::synced || id == context.self().node) continue;
    const auto found = acks_.find(id);
    const Ack ack = found == acks_.end() ? Ack{} : found->second;
    const bool behind = (applied_overdue && ack.applied < pending_applied_.front().first) ||
                        (durable_overdue && ack.durable < pending_durable_.front().first);
    // If the others are no majority without this member, demoting it would not help.
    if (!behind || !synced_vote_majority(context.state(), id)) continue;
    context.propose(Demote{id, member.incarnation, notice::demoted_for_ack_timeout(timeout)});
  }
}

bool AckTracker::all_applied(const std::vector<NodeId>& members, LogIndex index) const {
  return std::ranges::all_of(members, [&](NodeId member) {
    const auto ack = acks_.find(member);
    return ack != acks_.end() && ack->second.applied >= index;
  });
}

Ack AckTracker::least(const std::vector<NodeId>& members) const {
  std::optional<Ack> least;
  for (const NodeId member : members) {
    const auto ack = acks_.find(member);
    if (ack == acks_.end()) return {};
    if (!least) least = ack->second;
    least->applied = std::min(least->applied, ack->second.applied);
    least->durable = std::min(least->durable, ack->second.durable);
  }
  return {least->applied, least->durable, {}, {}};
}

bool AckTracker::all_durable(const std::vector<NodeId>& members, LogIndex index) const {
  return std::ranges::all_of(members, [&](NodeId member) {
    const auto ack = acks_.find(member);
    return ack != acks_.end() && ack->second.durable >= index;
  });
}

}  // namespace clusterd
