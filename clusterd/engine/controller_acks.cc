// Syncing the log, acknowledging it, comparing replicas, and judging who stays silent.
#include <algorithm>

#include "clusterd/engine/controller_impl.h"
#include "clusterd/model/state_digest.h"

namespace clusterd {
namespace {

constexpr std::uint64_t kDigestEvery = 64;  // R29
constexpr std::size_t kDigestsKept = 4;
constexpr std::size_t kWatched = 4096;  // unacknowledged positions remembered, for judging only
constexpr Duration kSyncDelay{1000};

// Whether anything waits until all have applied it (R1). What only tells what was seen opens no
// operation, and is most of the log (docs/decisions/0025).
bool is_awaited(const Body& body) {
  return !(std::holds_alternative<Report>(body) || std::holds_alternative<InventoryDone>(body) ||
           std::holds_alternative<VmClosed>(body) || std::holds_alternative<PowerClosed>(body) ||
           std::holds_alternative<TellStorage>(body));
}

}  // namespace

// Of the entry that was just applied. Also what nobody waits for is missed in the end: a
// coordinator that hangs is found out by the report that it should have acted on.
void Controller::Impl::expect_acks(const Body& body) {
  const LogIndex index = state.position.index;
  if (is_awaited(body)) last_awaited = index;
  const Instant due = last_awaited == index ? now : now + kSyncDelay;
  while (!applied_at.empty() && applied_at.back().second >= due) applied_at.pop_back();
  applied_at.emplace_back(index, due);
  if (applied_at.size() > kWatched) applied_at.pop_front();
  if (state.durable_floor == index) {
    floors_at.emplace_back(index, now);
    if (floors_at.size() > kWatched) floors_at.pop_front();
  }
  if (index.value % kDigestEvery == 0) {
    digests[index.value] = state_digest(state);
    while (digests.size() > kDigestsKept) digests.erase(digests.begin());
  }
}

void Controller::Impl::sync_log() {
  sync_asked = state.position.index;
  unsynced_since.reset();
  effects.push_back(SyncLog{sync_asked});
}

// What nothing waits for becomes durable a moment later: a power cut of all hosts costs the
// history no more than this.
void Controller::Impl::keep_log() {
  if (state.position.index <= sync_asked || condition != StoreCondition::intact) {
    unsynced_since.reset();
    return;
  }
  if (!unsynced_since) unsynced_since = now;
  if (now - *unsynced_since >= kSyncDelay) {
    sync_log();
  } else {
    deadline = std::min(deadline, *unsynced_since + kSyncDelay);
  }
}

// At once if somebody waits, else when the log is synced next. Whoever waits does so for the
// durable floor, too: while that is being written, one Ack afterwards says both.
void Controller::Impl::acknowledge() {
  if (!activated || !member_synced) return;
  const bool tells_applied =
      last_ack.applied < std::max(last_awaited, sync_asked) && durable >= state.durable_floor;
  const bool tells_durable =
      last_ack.durable < durable && last_ack.durable < std::max(last_awaited, state.durable_floor);
  if (!tells_applied && !tells_durable) return;
  Ack ack;
  ack.applied = state.position.index;
  ack.durable = durable;
  if (!digests.empty()) {
    ack.digest_at = LogIndex(digests.rbegin()->first);
    ack.digest = digests.rbegin()->second;
  }
  last_ack = ack;
  multicast(ack);
}

void Controller::Impl::hear_ack(const Delivered& event, const Ack& ack) {
  // Only of the active epoch, and of the daemon that is a member now.
  const Member* member = member_of(state, event.sender.node);
  const bool current = activated && event.message.epoch == state.position.epoch &&
                       member != nullptr && member->incarnation == event.message.incarnation;
  if (!current) return;
  const Ack before = std::exchange(acks[event.sender.node], ack);
  count_digest(event.sender.node, ack);
  const bool was_last = stable(before.applied.next()) || durable_everywhere(before.durable.next());
  if (was_last || diverged) uneventful = false;
}

namespace {

// What the state at one position is, by the synced members' word: the digest of more than half of
// them; when all have spoken, the most frequent one, of equals the lowest node's.
std::optional<Digest> agreed(const ClusterState& state, const FlatMap<NodeId, Digest>& told) {
  std::size_t synced = 0;
  std::size_t spoken = 0;
  std::map<Digest, std::size_t> count;
  std::optional<Digest> best;
  for (const auto& [id, member] : state.view.members) {
    if (member.phase != MemberPhase::synced) continue;
    ++synced;
    const auto word = told.find(id);
    if (word == told.end()) continue;
    ++spoken;
    ++count[word->second];
    if (!best) best = word->second;
  }
  for (const auto& [digest, times] : count) {
    if (times > count[*best]) best = digest;
  }
  const bool decided = best && (count[*best] * 2 > synced || spoken == synced);
  return decided ? best : std::nullopt;
}

}  // namespace

// Who differs stops acting and starts over with the others' state; they set it aside, and say so.
void Controller::Impl::count_digest(NodeId node, const Ack& ack) {
  if (ack.digest_at == LogIndex{}) return;
  FlatMap<NodeId, Digest>& told = told_digests[ack.digest_at.value];
  const bool fresh = told.insert_or_assign(node, ack.digest).second;
  if (!fresh) return;  // said before: only the position acknowledged has moved
  const std::optional<Digest> truth = agreed(state, told);
  const auto own = told.find(self.node);
  if (truth && own != told.end()) {
    const std::string where = " at position " + std::to_string(ack.digest_at.value);
    if (own->second != *truth && !diverged) {
      diverged = now;
      log("this replica differs from the other members'" + where +
          ": it does nothing any more, and takes theirs over; the state is kept as "
          "state.diverged for a report of this bug");
    }
    const auto first = std::find_if(told.begin(), told.end(), [&](const auto& word) {
      return word.second == *truth && synced_member(state, word.first) != nullptr;
    });
    for (const auto& [id, digest] : told) {
      const Member* other = synced_member(state, id);
      if (digest == *truth || other == nullptr || first->first != self.node) continue;
      multicast_once(Demote{
          id, other->incarnation,
          "its replica differs from the other members'" + where + ": it starts over with theirs"});
    }
  }
  while (told_digests.size() > kDigestsKept) told_digests.erase(told_digests.begin());
}

// The others' Demote comes first, if there are enough of them: it stands in the history.
void Controller::Impl::start_over() {
  static constexpr Duration kPatience{2000};
  if (!diverged) return;
  wake_at(*diverged + kPatience);
  if (now - *diverged < kPatience) return;
  effects.push_back(SetStateAside{});
  effects.push_back(Exit{1, "this replica differs from the other members': starting over"});
}

bool Controller::Impl::stable(LogIndex index) const {
  return std::ranges::all_of(indexed().synced, [&](NodeId member) {
    const auto ack = acks.find(member);
    return ack != acks.end() && ack->second.applied >= index;
  });
}

bool Controller::Impl::durable_everywhere(LogIndex index) const {
  return std::ranges::all_of(indexed().synced, [&](NodeId member) {
    const auto ack = acks.find(member);
    return ack != acks.end() && ack->second.durable >= index;
  });
}

// Who does not acknowledge holds everybody's effects up: after a while it is set aside (R13).
void Controller::Impl::judge() {
  if (!may_act()) return;
  while (!applied_at.empty() && stable(applied_at.front().first)) applied_at.pop_front();
  while (!floors_at.empty() && durable_everywhere(floors_at.front().first)) floors_at.pop_front();
  // The coordinator judges after one ack_timeout, the k-th synced member after k.
  const std::vector<NodeId>& synced = indexed().synced;
  const std::int64_t turn = std::ranges::find(synced, self.node) - synced.begin() + 1;
  const Duration patience = timers().ack_timeout * turn;
  const auto overdue = [&](const auto& waits) {
    if (waits.empty()) return false;
    const Instant due = std::max(waits.front().second, judge_from) + patience;
    if (now < due) wake_at(due);
    return now >= due;
  };
  const bool applied_late = overdue(applied_at);
  const bool durable_late = overdue(floors_at);
  if (!applied_late && !durable_late) return;
  for (const auto& [id, member] : state.view.members) {
    if (member.phase != MemberPhase::synced || id == self.node) continue;
    const auto found = acks.find(id);
    const Ack ack = found == acks.end() ? Ack{} : found->second;
    const bool behind = (applied_late && ack.applied < applied_at.front().first) ||
                        (durable_late && ack.durable < floors_at.front().first);
    // Without it there would be no majority: nothing but its answer helps.
    if (!behind || !synced_majority(state, id)) continue;
    const std::string reason =
        "its daemon has not acknowledged for " + std::to_string(patience.count()) + " ms";
    multicast_once(Demote{id, member.incarnation, reason});
  }
}

}  // namespace clusterd
