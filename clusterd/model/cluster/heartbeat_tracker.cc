#include "clusterd/model/cluster/heartbeat_tracker.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

namespace clusterd {

void HeartbeatTracker::watch(const FlatMap<NodeId, WatchedPeer>& others, Instant now) {
  erase_if(others_, [&](const auto& known) { return !others.contains(known.first); });
  for (const auto& [id, peer] : others) {
    const auto [known, added] = others_.try_emplace(id);
    if (!added && known->second.peer == peer) continue;
    const std::uint64_t floor = known->second.peer.boot == peer.boot ? known->second.floor : 0;
    known->second = Watched{.peer = peer, .since = now, .floor = floor};
  }
}

void HeartbeatTracker::record_poll(const FlatMap<NodeId, HeartbeatSlot>& slots, Instant begun,
                                   Instant now) {
  const bool after_outage = now - last_success_ >= kHeartbeatTimeout;
  last_success_ = now;
  ever_succeeded_ = true;
  problem_.clear();
  for (auto& [id, watched] : others_) {
    // This node could not read the storage during the outage, so start observing again.
    if (after_outage) watched = Watched{.peer = watched.peer, .since = now, .floor = watched.floor};
    if (begun < watched.since) continue;
    const auto slot = slots.find(id);
    if (slot == slots.end() || slot->second.boot != watched.peer.boot) continue;
    const std::uint64_t beat = slot->second.beat;
    // Neither a forged nor a replayed slot may make a dead node appear alive.
    if (slot->second.forged || beat < watched.floor) continue;
    watched.floor = beat;
    if (watched.beat && beat <= *watched.beat) continue;  // unchanged
    if (watched.beat) {
      ++watched.advances;
      watched.last_advance = now;
    }
    watched.beat = beat;
  }
}

void HeartbeatTracker::fail(PollFailure how, std::string problem) {
  failure_ = how;
  problem_ = std::move(problem);
}

void HeartbeatTracker::restart(Instant now) {
  last_success_ = now;
  ever_succeeded_ = false;
  problem_.clear();
  for (auto& [id, watched] : others_) {
    watched = Watched{.peer = watched.peer, .since = now, .floor = watched.floor};
  }
}

std::optional<StorageObserved> HeartbeatTracker::observation(Instant now) const {
  StorageObserved result;
  if (now - last_success_ >= kHeartbeatTimeout) {
    result.lost = problem_.empty() || failure_ == PollFailure::io_error;
    // A poll that hangs returns no error, so the tracker supplies the text.
    result.problem = problem_.empty()
                         ? fmt::format("no response for {} s", kHeartbeatTimeout.count() / 1000)
                         : problem_;
    return result;
  }
  if (!ever_succeeded_) return std::nullopt;
  for (const auto& [id, watched] : others_) {
    // A stale peer thus also proves that this node has written long after it (R38).
    const bool stale =
        last_success_ - std::max(watched.since, watched.last_advance) >= kHeartbeatTimeout;
    if (stale || watched.advances >= 2) result.peers[id] = ObservedPeer{watched.peer, !stale};
  }
  return result;
}

}  // namespace clusterd
