// InstantClock chooses the instants at which all VMs of a plan get a recovery point (V9). They are
// moments of this node's steady clock, so no step of a wall clock moves an announced one.
#pragma once

#include <algorithm>
#include <chrono>
#include <utility>

#include "clusterd/site/delta/data_protocol.h"

namespace clusterd::site {

class InstantClock {
 public:
  using Time = std::chrono::steady_clock::time_point;

  // Returns the first instant after `now`, at which the wall clock shows `date`. Precondition:
  // `every` is positive.
  [[nodiscard]] NextInstant next(Duration every, Time now, ClusterTime date) {
    // A new receiving node, or a new declaration, gives the plan its first instant soon.
    constexpr Duration kLongestFirstWait{30'000};
    const bool is_new = std::exchange(every_, every) != every;
    if (is_new || at_ <= now) {
      at_ = is_new ? now + std::min(every, kLongestFirstWait)
                   : at_ + every * ((now - at_) / every + 1);
      name_ = date + std::chrono::floor<Duration>(at_ - now);
    }
    return {name_, std::chrono::floor<Duration>(at_ - now)};
  }

 private:
  Duration every_{0};
  Time at_;
  ClusterTime name_;
};

}  // namespace clusterd::site
