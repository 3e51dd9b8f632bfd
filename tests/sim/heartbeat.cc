#include "tests/sim/heartbeat.h"

#include <utility>

namespace clusterd::sim {

Heartbeat* SimHeartbeat::connect(Post post) {
  renewer_.connect(post);
  post_ = std::move(post);
  storages_.clear();
  return this;
}

void SimHeartbeat::disconnect() {
  renewer_.disconnect();
  post_ = {};
  storages_.clear();
}

void SimHeartbeat::power_cut() {
  disconnect();
  renewer_.power_cut();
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
    // Slow storage receives a slot long after it was composed.
    const Instant begun = clock_();
    const HeartbeatSlot ours{request_.self.boot,
                             static_cast<std::uint64_t>(begun.time_since_epoch().count()),
                             renewer_.accepted()};
    env_.on_host(host_, delay_, [this, begun, ours] { exchange(begun, ours); });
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
void SimHeartbeat::exchange(Instant begun, const HeartbeatSlot& ours) {
  if (lost_ || host_.storage_hung) {
    env_.on_host(host_, SimTime(kHeartbeatInterval),
                 [this, begun, ours] { exchange(begun, ours); });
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
    const FlatMap<NodeId, HeartbeatSlot> heartbeats =
        write_and_read(location(name, storage.path), ours);
    for (const auto& [id, slot] : heartbeats) renewer_.receive(LeasePath::storage, id, slot);
    const auto known = storages_.find(name);
    if (known != storages_.end()) known->second.watch.record_poll(heartbeats, begun, now);
  }
  report();
}

FlatMap<NodeId, HeartbeatSlot> SimHeartbeat::write_and_read(const std::string& path,
                                                            const HeartbeatSlot& ours) {
  constexpr std::size_t kRecorded = 8;
  FlatMap<NodeId, HeartbeatSlot>& shared = env_.heartbeats[path];
  FlatMap<NodeId, HeartbeatSlot> found;
  switch (slots_) {
    case SimSlots::shared:
      shared[host_.id] = ours;
      found = shared;
      recorded_.push_back(found);
      if (recorded_.size() > kRecorded) recorded_.pop_front();
      break;
    case SimSlots::local:
      break;
    case SimSlots::forged:
      for (const auto& [id, slot] : shared) {
        found[id] = {slot.boot, slot.beat + ours.beat, {{host_.id, {ours.boot, ours.beat}}}, true};
      }
      break;
    case SimSlots::replayed:
      if (recorded_.empty()) break;
      found = recorded_.front();
      recorded_.pop_front();
      recorded_.push_back(found);
      break;
  }
  return found;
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
