#include "tests/sim/queue.h"

#include <algorithm>
#include <utility>

namespace clusterd::sim {

void SimQueue::at(SimTime when, std::function<void()> action) {
  constexpr std::ptrdiff_t kSoon = 12;  // the number of items that are searched linearly
  if (free_.empty()) {
    free_.push_back(actions_.size());
    actions_.emplace_back();
  }
  actions_[free_.back()].swap(action);
  when = std::max(when, now_);
  const auto later = [when](const Item& item) { return item.when > when; };
  const auto soon = items_.end() - std::min(std::ssize(items_), kSoon);
  if (soon != items_.begin() && !later(*soon)) {
    items_.insert(std::partition_point(items_.begin(), soon, later), {when, free_.back()});
  } else {
    items_.emplace_back();
    auto place = items_.end() - 1;
    for (; place != items_.begin() && !later(place[-1]); --place) *place = place[-1];
    *place = {when, free_.back()};
  }
  free_.pop_back();
}

bool SimQueue::step(SimTime limit) {
  if (items_.empty() || items_.back().when > limit) return false;
  const Item item = items_.back();
  items_.pop_back();
  const std::function<void()> action = std::move(actions_[item.action]);
  free_.push_back(item.action);
  now_ = item.when;
  ++executed_;
  fingerprint_ = (fingerprint_ ^ static_cast<std::uint64_t>(now_.count())) * 0x100000001b3ULL;
  action();
  return true;
}

void SimQueue::advance_to(SimTime when) {
  now_ = std::max(now_, when);
}

}  // namespace clusterd::sim
