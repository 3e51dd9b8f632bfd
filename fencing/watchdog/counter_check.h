// CounterCheck finds a watchdog whose counter is stuck, and which thus never expires (R20). It
// compares the counter after a feed with its value before the next one. It reads no clock.
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/base/time.h"

namespace clusterd::watchdog {

class CounterCheck {
 public:
  enum class Result : std::uint8_t {
    no_finding,
    needs_time,  // unchanged, but perhaps only coarse: omit this feed to find out
    is_stuck,
  };

  // Records the counter after a feed, in seconds, or nullopt if the driver has none. `now` was read
  // after the counter.
  void fed(Instant now, std::optional<int> counter);
  // Evaluates the counter before a feed. `now` was read before the counter. If this is called every
  // quarter of `timeout`, a working device misses at most one feed a minute.
  [[nodiscard]] Result evaluate(Instant now, std::optional<int> counter, Duration timeout);

 private:
  Instant fed_at_;
  std::optional<int> after_feed_;
  std::optional<Instant> moved_at_;  // when the counter was last seen to change
};

}  // namespace clusterd::watchdog
