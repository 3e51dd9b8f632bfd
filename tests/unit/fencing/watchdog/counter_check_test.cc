// Tests CounterCheck against models of the counters that Linux's drivers report.
#include "fencing/watchdog/counter_check.h"

#include <chrono>
#include <functional>
#include <optional>

#include "clusterd/base/time.h"
#include "tests/support/catch.h"

namespace clusterd::watchdog::counter_check_test {
namespace {

using std::chrono::seconds;
using Counter = std::function<std::optional<int>(Duration fed, Duration now)>;

struct Outcome {
  bool is_stuck = false;
  int omitted_feeds = 0;
};

// Feeds a device for three minutes, as the server does.
Outcome feed(Duration timeout, const Counter& counter) {
  CounterCheck check;
  Outcome outcome;
  Duration fed{0};
  for (Duration now{0}; now < seconds(180); now += timeout / 4) {
    const CounterCheck::Result result = check.evaluate(Instant(now), counter(fed, now), timeout);
    outcome.is_stuck = outcome.is_stuck || result == CounterCheck::Result::is_stuck;
    if (result == CounterCheck::Result::needs_time) {
      ++outcome.omitted_feeds;
      continue;
    }
    CHECK(now - fed <= timeout / 2);
    fed = now;
    check.fed(Instant(now), counter(fed, now));
  }
  return outcome;
}

}  // namespace

TEST_CASE("counter check: a counter with coarse steps is trusted") {
  const Duration timeout = seconds(GENERATE(1, 2, 3, 4, 5, 12, 60));
  const Duration step(GENERATE(128, 600, 1000));
  const Outcome outcome = feed(timeout, [&](Duration fed, Duration now) {
    const auto steps_left = (timeout / step) - ((now / step) - (fed / step));
    return static_cast<int>(steps_left * step / seconds(1));
  });
  CHECK_FALSE(outcome.is_stuck);
  CHECK(outcome.omitted_feeds <= 3);
}

TEST_CASE("counter check: a counter that is stuck is found, also after it has worked") {
  const Duration timeout = seconds(GENERATE(3, 5, 60));
  const Duration stops = seconds(GENERATE(0, 70));
  CHECK(feed(timeout, [&](Duration fed, Duration now) {
          return now < stops ? static_cast<int>((timeout - (now - fed)) / seconds(1)) : 2;
        }).is_stuck);
}

TEST_CASE("counter check: a driver without a counter is trusted, and misses no feed") {
  const Outcome outcome = feed(seconds(5), [](Duration, Duration) { return std::nullopt; });
  CHECK_FALSE(outcome.is_stuck);
  CHECK(outcome.omitted_feeds == 0);
}

TEST_CASE("counter check: a counter that may have started over proves nothing") {
  CounterCheck check;
  check.fed(Instant(seconds(0)), 4);
  CHECK(check.evaluate(Instant(seconds(5)), 4, seconds(5)) == CounterCheck::Result::no_finding);
}

}  // namespace clusterd::watchdog::counter_check_test
