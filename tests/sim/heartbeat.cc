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
  request_ = {};
  ticking_ = io_pending_ = false;
}

void SimHeartbeat::configure(const ConfigureHeartbeat& request) {
  request_ = request;
  const Instant now = clock_();
  std::erase_if(storages_,
                [&](const auto& known) { return !request.storages.contains(known.first); });
  for (const auto& [name, wanted] : request.storages) {
    const auto storage =
        storages_.try_emplace(name, Storage{HeartbeatTracker(now), std::nullopt}).first;
    storage->second.watch.watch(wanted.others, now);
  }
  if (!ticking_ && !request_.storages.empty()) tick();
}

void SimHeartbeat::tick() {
  ticking_ = !request_.storages.empty();
  if (!ticking_) return;
  if (!io_pending_ && !lost_ && !host_.storage_hung) {
    io_pending_ = true;
    env_.on_host(host_, delay_, [this, begun = clock_()] { exchange(begun); });
  }
  report();
  env_.on_host(host_, SimTime(kHeartbeatInterval), [this] { tick(); });
}

// A host that lacks the shared directory, or has a copy of it, does not reach the shared file.
std::string SimHeartbeat::location(const std::string& name, const std::string& path) const {
  const auto fault = env_.need_faults.find({host_.id, NeedKind::writable_file});
  const bool is_shared = fault == env_.need_faults.end() || fault->second == SimNeedFault::hung;
  return is_shared || !is_automatic_storage(name) ? path : name_of(host_.id) + ":" + path;
}

// I/O that was issued before the storage was lost blocks until the storage returns.
void SimHeartbeat::exchange(Instant begun) {
  if (lost_ || host_.storage_hung) {
    env_.on_host(host_, SimTime(kHeartbeatInterval), [this, begun] { exchange(begun); });
    return;
  }
  io_pending_ = false;
  const Instant now = clock_();
  // The margin allows for a host whose clock runs fast.
  if (env_.queue.now() - host_.heartbeat_at >= SimTime(kHeartbeatTimeout) / 2) {
    host_.heartbeat_resumed_at = env_.queue.now();
  }
  host_.heartbeat_at = env_.queue.now();
  for (const auto& [name, storage] : request_.storages) {
    FlatMap<NodeId, HeartbeatSlot>& heartbeats = env_.heartbeats[location(name, storage.path)];
    heartbeats[host_.id] = HeartbeatSlot{
        request_.self.boot, static_cast<std::uint64_t>(now.time_since_epoch().count())};
    const auto known = storages_.find(name);
    if (known != storages_.end()) known->second.watch.record_poll(heartbeats, begun, now);
  }
  report();
}

void SimHeartbeat::report() {
  if (!post_) return;
  for (auto& [name, storage] : storages_) {
    std::optional<StorageObserved> seen = storage.watch.observation(clock_());
    if (!seen) continue;
    seen->storage = name;
    if (storage.reported == seen) continue;
    storage.reported = seen;
    post_(*seen);
  }
}

}  // namespace clusterd::sim
