#include "clusterd/model/heartbeat.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"

namespace clusterd {

void StorageWatch::begin(Watched& watched, Instant now) const {
  watched = Watched{watched.host, now, 0, false, 0, now};
}

void StorageWatch::watch(const FlatMap<NodeId, WatchedHost>& others, Instant now) {
  erase_if(others_, [&](const auto& known) { return !others.contains(known.first); });
  for (const auto& [id, host] : others) {
    const auto [known, fresh] = others_.try_emplace(id);
    if (!fresh && known->second.host == host) continue;
    known->second.host = host;
    begin(known->second, now);
  }
}

void StorageWatch::see(const FlatMap<NodeId, Heart>& hearts, Instant begun, Instant now) {
  const bool blind = now - answered_ >= kHeartbeatPatience;
  answered_ = now;
  ever_ = true;
  problem_.clear();
  for (auto& [id, watched] : others_) {
    if (blind) begin(watched, now);  // what stood still meanwhile, nobody knows
    if (begun < watched.since) continue;
    const auto heart = hearts.find(id);
    if (heart == hearts.end() || heart->second.boot != watched.host.boot) continue;
    const std::uint64_t beat = heart->second.beat;
    if (watched.found && beat <= watched.beat) continue;  // an older one was late on its way
    if (watched.found) {
      ++watched.beats;
      watched.last = now;
    }
    watched.found = true;
    watched.beat = beat;
  }
}

void StorageWatch::fail(LookFailure how, std::string problem) {
  failure_ = how;
  problem_ = std::move(problem);
}

std::optional<StorageSeen> StorageWatch::verdict(Instant now) const {
  StorageSeen seen;
  if (now - answered_ >= kHeartbeatPatience) {
    seen.lost = problem_.empty() || failure_ == LookFailure::silent;
    seen.problem =
        problem_.empty() ? "it has not answered for " + seconds_text(kHeartbeatPatience) : problem_;
    return seen;
  }
  if (!ever_) return std::nullopt;
  for (const auto& [id, watched] : others_) {
    const bool still = now - std::max(watched.since, watched.last) >= kHeartbeatPatience;
    if (still || watched.beats >= 2) seen.hosts[id] = SeenHost{watched.host, !still};
  }
  return seen;
}

}  // namespace clusterd
