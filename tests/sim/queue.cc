#include "tests/sim/queue.h"

#include <algorithm>
#include <utility>

namespace clusterd::sim {

void SimQueue::at(SimTime when, std::function<void()> what) {
  if (free_.empty()) {
    free_.push_back(whats_.size());
    whats_.emplace_back();
  }
  whats_[free_.back()] = std::move(what);
  when = std::max(when, now_);
  items_.emplace_back();
  auto place = items_.end() - 1;
  for (; place != items_.begin() && place[-1].when <= when; --place) *place = place[-1];
  *place = {when, free_.back()};
  free_.pop_back();
}

bool SimQueue::step(SimTime limit) {
  if (items_.empty() || items_.back().when > limit) return false;
  const Item item = items_.back();
  items_.pop_back();
  const std::function<void()> what = std::exchange(whats_[item.what], nullptr);
  free_.push_back(item.what);
  now_ = item.when;
  ++executed_;
  fingerprint_ = (fingerprint_ ^ static_cast<std::uint64_t>(now_.count())) * 0x100000001b3ULL;
  what();
  return true;
}

void SimQueue::advance_to(SimTime when) { now_ = std::max(now_, when); }

}  // namespace clusterd::sim
