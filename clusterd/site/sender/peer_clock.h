// PeerClock estimates the wall clock of the receiving node from its replies.
#pragma once

#include <chrono>
#include <optional>

#include "clusterd/base/time.h"

namespace clusterd::site {

class PeerClock {
 public:
  using Time = std::chrono::steady_clock::time_point;

  // Notes that the other clock showed `time` at some instant between `asked` and `answered`.
  void observe(ClusterTime time, Time asked, Time answered) {
    // A reply that was merely slow would make the estimate worse. A time before the estimate for
    // `asked` means that the clock was set back, or that another node has replied.
    if (time_ && time >= *earliest_at(asked) && time < *earliest_at(answered)) return;
    time_ = time;
    answered_ = answered;
  }

  // Returns a time that the other clock has certainly reached at `instant`, which may be in the
  // past, or nullopt before the first reply. Includes 0.1 % for clock drift.
  [[nodiscard]] std::optional<ClusterTime> earliest_at(Time instant) const {
    if (!time_) return std::nullopt;
    const auto elapsed = instant - answered_;
    return *time_ + std::chrono::floor<Duration>(elapsed - std::chrono::abs(elapsed) / 1000);
  }

 private:
  std::optional<ClusterTime> time_;
  Time answered_;
};

}  // namespace clusterd::site
