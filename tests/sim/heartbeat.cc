#include "tests/sim/heartbeat.h"

#include <utility>

namespace clusterd::sim {

Heartbeat* SimHeartbeat::connect(Post post) {
  post_ = std::move(post);
  storages_.clear();
  return this;
}

void SimHeartbeat::disconnect() {
  post_ = {};
  storages_.clear();
}

void SimHeartbeat::power_cut() {
  disconnect();
  order_ = {};
  turning_ = looking_ = false;
}

void SimHeartbeat::keep(const KeepHeartbeat& order) {
  order_ = order;
  const Instant now = clock_();
  std::erase_if(storages_,
                [&](const auto& known) { return !order.storages.contains(known.first); });
  for (const auto& [name, wanted] : order.storages) {
    const auto storage =
        storages_.try_emplace(name, Storage{StorageWatch(now), std::nullopt}).first;
    storage->second.watch.watch(wanted.others, now);
  }
  if (!turning_ && !order_.storages.empty()) turn();
}

void SimHeartbeat::turn() {
  turning_ = !order_.storages.empty();
  if (!turning_) return;
  if (!looking_ && !lost_) {
    looking_ = true;
    env_.on_host(host_, delay_, [this, begun = clock_()] { look(begun); });
  }
  judge();
  env_.on_host(host_, SimTime(kHeartbeatInterval), [this] { turn(); });
}

// What was asked before the storage was lost waits there.
void SimHeartbeat::look(Instant begun) {
  if (lost_) {
    env_.on_host(host_, SimTime(kHeartbeatInterval), [this, begun] { look(begun); });
    return;
  }
  looking_ = false;
  const Instant now = clock_();
  for (const auto& [name, storage] : order_.storages) {
    FlatMap<NodeId, Heart>& hearts = env_.hearts[storage.path];
    hearts[host_.id] =
        Heart{order_.self.boot, static_cast<std::uint64_t>(now.time_since_epoch().count())};
    const auto known = storages_.find(name);
    if (known != storages_.end()) known->second.watch.see(hearts, begun, now);
  }
  judge();
}

void SimHeartbeat::judge() {
  if (!post_) return;
  for (auto& [name, storage] : storages_) {
    std::optional<StorageSeen> seen = storage.watch.verdict(clock_());
    if (!seen) continue;
    seen->storage = name;
    if (storage.told == seen) continue;
    storage.told = seen;
    post_(*seen);
  }
}

}  // namespace clusterd::sim
