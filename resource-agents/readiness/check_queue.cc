#include "resource-agents/readiness/check_queue.h"

#include <algorithm>

namespace clusterd::readiness {

void CheckQueue::request(const CheckResources& request) {
  for (const Digest key : request.forget) entries_.erase(key);
  for (const Need& need : request.check) {
    const Digest key = key_of(need);
    Entry& entry = entries_.try_emplace(key, Entry{need}).first->second;
    entry.reported.reset();
    entry.outdated = running_.contains(key);
    // A start may be waiting for this result, so it goes before the repetitions.
    const bool was_queued = entry.queued;
    enqueue(key, entry);
    Lane& lane = lanes_[entry.route.lane];
    std::deque<Digest>& waiting = lane.waiting[entry.route.place];
    was_queued ? static_cast<void>(std::erase(waiting, key)) : waiting.pop_back();
    waiting.push_front(key);
    lane.requested.insert(entry.route.place);
  }
}

void CheckQueue::repeat(const std::function<bool(const Need&)>& selected) {
  for (auto& [key, entry] : entries_) {
    if (selected(entry.need)) enqueue(key, entry);
  }
}

void CheckQueue::begin_round() {
  // By the lane, and by whether the need has a problem.
  std::map<std::pair<std::string, bool>, std::map<std::uint64_t, Digest>> samples;
  for (auto& [key, entry] : entries_) {
    entry.is_in_sample = false;
    if (!entry.route.is_sampled) {
      enqueue(key, entry);
      continue;
    }
    const bool has_problem =
        entry.reported && (entry.reported->cause != CheckCause::none || entry.reported->shortage);
    auto& sample = samples[{entry.route.lane, has_problem}];
    sample[entry.sequence] = key;
    if (sample.size() > kSampleSize) sample.erase(std::prev(sample.end()));
  }
  for (const auto& [lane, sample] : samples) {
    for (const auto& [sequence, key] : sample) {
      Entry& entry = entries_.at(key);
      entry.is_in_sample = true;
      enqueue(key, entry);
    }
  }
}

void CheckQueue::check_changed_lanes() {
  if (changed_lanes_.empty()) return;
  const std::set<std::string> changed = std::exchange(changed_lanes_, {});
  for (auto& [key, entry] : entries_) {
    if (!changed.contains(entry.route.lane)) continue;
    if (!std::exchange(entry.is_in_sample, false)) enqueue(key, entry);
  }
}

void CheckQueue::enqueue(Digest key, Entry& entry) {
  if (std::exchange(entry.queued, true)) return;
  // A running check keeps its route even if the mounts have changed, so that it never runs twice.
  const auto running = running_.find(key);
  entry.route = running != running_.end() ? running->second : hooks_.route(entry.need);
  entry.sequence = ++last_sequence_;
  lanes_[entry.route.lane].waiting[entry.route.place].push_back(key);
}

void CheckQueue::finish(Digest key, const ResourceResult& result) {
  const Route route = std::move(running_.extract(key).mapped());
  lanes_.at(route.lane).running.erase(route.place);
  const auto entry = entries_.find(key);
  if (entry != entries_.end() && !std::exchange(entry->second.outdated, false)) report(key, result);
}

void CheckQueue::report(Digest key, const ResourceResult& result) {
  const auto entry = entries_.find(key);
  if (entry == entries_.end() || entry->second.reported == result) return;
  if (entry->second.is_in_sample && entry->second.reported) {
    changed_lanes_.insert(entry->second.route.lane);
  }
  entry->second.reported = result;
  hooks_.report(key, result);
}

void CheckQueue::start_checks(const std::string& name, Lane& lane, Instant now) {
  const auto is_free = [&](const std::string& place) { return !lane.running.contains(place); };
  while (lane.running.size() < kChecksPerLane) {
    const auto requested = std::ranges::find_if(lane.requested, is_free);
    const auto place = requested != lane.requested.end()
                           ? lane.waiting.find(lane.requested.extract(requested).value())
                           : std::ranges::find_if(
                                 lane.waiting, [&](const auto& one) { return is_free(one.first); });
    if (place == lane.waiting.end()) return;
    const Digest key = place->second.front();
    place->second.pop_front();
    // A need that was forgotten and requested again may be in two queues.
    const auto entry = entries_.find(key);
    if (entry != entries_.end() && entry->second.queued &&
        running_.try_emplace(key, Route{name, place->first, entry->second.route.is_sampled})
            .second) {
      entry->second.queued = false;
      lane.running[place->first] = {key, now + kResourceCheckTimeout};
      hooks_.start(key, entry->second.need);
    }
    if (place->second.empty()) lane.waiting.erase(place);
  }
}

std::optional<Instant> CheckQueue::advance(Instant now) {
  check_changed_lanes();
  std::optional<Instant> next;
  const auto time_out = [&](const std::deque<Digest>& keys) {
    for (const Digest key : keys) report(key, {CheckCause::timeout});
  };
  for (auto& [name, lane] : lanes_) {
    start_checks(name, lane, now);
    std::size_t hung = 0;
    for (const auto& [place, check] : lane.running) {
      if (now < check.overdue_at) {
        next = std::min(next.value_or(check.overdue_at), check.overdue_at);
        continue;
      }
      ++hung;
      time_out({check.key});
      if (const auto behind = lane.waiting.find(place); behind != lane.waiting.end()) {
        time_out(behind->second);
      }
    }
    if (hung < kChecksPerLane) continue;
    for (const auto& [place, keys] : lane.waiting) time_out(keys);
  }
  std::erase_if(lanes_, [](const auto& lane) { return lane.second.running.empty(); });
  return changed_lanes_.empty() ? next : now;
}

}  // namespace clusterd::readiness
