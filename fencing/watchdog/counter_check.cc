#include "fencing/watchdog/counter_check.h"

#include <optional>

#include "clusterd/base/time.h"

namespace clusterd::watchdog {
namespace {

// Drivers report whole seconds, and an iTCO counts in steps of 0.6 s.
constexpr Duration kCoarsestStep{1200};
constexpr Duration kRecheckInterval{60000};

}  // namespace

void CounterCheck::fed(Instant now, std::optional<int> counter) {
  fed_at_ = now;
  after_feed_ = counter;
}

CounterCheck::Result CounterCheck::evaluate(Instant now, std::optional<int> counter,
                                            Duration timeout) {
  if (!counter || !after_feed_) return Result::no_finding;
  if (counter != after_feed_) {
    moved_at_ = now;
    return Result::no_finding;
  }
  const Duration needed = timeout * 2 / 5;
  const Duration unfed = now - fed_at_;
  // Near its first expiry, an iTCO may have started over and show the same value again.
  if (needed < kCoarsestStep || unfed > timeout * 3 / 4) return Result::no_finding;
  if (unfed >= needed) return Result::is_stuck;
  const bool moved_recently = moved_at_ && now - *moved_at_ < kRecheckInterval;
  return moved_recently ? Result::no_finding : Result::needs_time;
}

}  // namespace clusterd::watchdog
