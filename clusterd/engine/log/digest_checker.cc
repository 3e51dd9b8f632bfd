#include "clusterd/engine/log/digest_checker.h"

#include <algorithm>
#include <tuple>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/notices/replica.h"

namespace clusterd {
namespace {

// Returns the digest that more than half of the synced members have reported. Once all have
// reported, it returns the most frequent digest. In a tie, that of the lowest node wins if it is
// among them, and otherwise the lowest digest.
std::optional<Digest> agreed_digest(const ClusterState& state,
                                    const FlatMap<NodeId, Digest>& reported) {
  std::size_t synced = 0;
  std::size_t reports = 0;
  std::map<Digest, std::size_t> count;
  std::optional<Digest> best;
  for (const auto& [id, member] : state.view.voters) {
    if (member.phase != MemberPhase::synced) continue;
    ++synced;
    const auto report = reported.find(id);
    if (report == reported.end()) continue;
    ++reports;
    ++count[report->second];
    if (!best) best = report->second;
  }
  for (const auto& [digest, times] : count) {
    if (times > count[*best]) best = digest;
  }
  const bool decided = best && (count[*best] * 2 > synced || reports == synced);
  return decided ? best : std::nullopt;
}

}  // namespace

void DigestChecker::on_applied(StepContext& context) {
  const ClusterState& state = context.state();
  if (state.position.index.value % kDigestInterval != 0) return;
  // Reading the whole state takes time for each VM, so a larger state is read less often.
  constexpr std::uint64_t kVmsPerInterval = 256;
  const std::uint64_t intervals = 1 + state.vms.size() / kVmsPerInterval;
  const bool whole = state.position.index.value / kDigestInterval % intervals == 0;
  latest_.emplace(state.position.index, whole ? state_digest(state) : safety_digest(state));
}

void DigestChecker::on(StepContext& context, NodeId sender, const Ack& ack) {
  constexpr std::size_t kPositionsKept = 4;
  if (ack.digest_at == LogIndex{}) return;
  const ClusterState& state = context.state();
  FlatMap<NodeId, Digest>& reported = reported_[ack.digest_at];
  const bool is_new = reported.insert_or_assign(sender, ack.digest).second;
  if (!is_new) return;
  const std::optional<Digest> agreed = agreed_digest(state, reported);
  const auto own = reported.find(context.self().node);
  if (agreed && own != reported.end()) {
    if (own->second != *agreed && !diverged_at_) {
      diverged_at_ = context.now();
      context.log(notice::replica_diverged(ack.digest_at.value));
    }
    // The lowest synced member with the agreed digest demotes the members that differ.
    const auto lowest = std::find_if(reported.begin(), reported.end(), [&](const auto& report) {
      return report.second == *agreed && synced_member(state, report.first) != nullptr;
    });
    for (const auto& [id, digest] : reported) {
      const Member* member = synced_member(state, id);
      if (digest == *agreed || member == nullptr || lowest->first != context.self().node) continue;
      context.propose(
          Demote{id, member->incarnation, notice::demoted_for_divergence(ack.digest_at.value)});
    }
  }
  while (reported_.size() > kPositionsKept) reported_.erase(reported_.begin());
}

// If the relay is the one that has diverged, the satellite only restarts needlessly.
void DigestChecker::on_relay_digest(StepContext& context, const Ack& ack) {
  if (diverged_at_ || !latest_ || latest_->first != ack.digest_at) return;
  if (latest_->second == ack.digest) return;
  diverged_at_ = context.now();
  context.log(notice::replica_diverged(ack.digest_at.value));
}

void DigestChecker::exit_if_diverged(StepContext& context) const {
  constexpr Duration kDemoteTimeout{2000};
  if (!diverged_at_) return;
  context.wake_at(*diverged_at_ + kDemoteTimeout);
  if (context.now() - *diverged_at_ < kDemoteTimeout) return;
  context.emit(MoveStateAside{});
  context.emit(Exit{1, notice::exit_replica_diverged()});
}

Ack DigestChecker::with_digest(Ack ack) const {
  if (latest_) std::tie(ack.digest_at, ack.digest) = *latest_;
  return ack;
}

}  // namespace clusterd
