// Time types that have no clock.
//
// An Instant is a node's own monotonic time. It is meaningless on another node or after a reboot. A
// ClusterTime is replicated time, in milliseconds since the Unix epoch, and starts from the wall
// clock of the node that created the cluster. Only ClusterTime may appear in replicated state
// (R15).
//
// `EngineClock::now()` does not exist, so engine code that tries to read a clock does not compile.
// The current time is always an argument.
#pragma once

#include <chrono>
#include <compare>
#include <cstdint>

namespace clusterd {

using Duration = std::chrono::milliseconds;

struct EngineClock {
  using rep = Duration::rep;
  using period = Duration::period;
  using duration = Duration;
  using time_point = std::chrono::time_point<EngineClock, Duration>;
  static constexpr bool is_steady = true;
};

using Instant = EngineClock::time_point;

struct ClusterTime {
  std::int64_t ms = 0;

  friend constexpr auto operator<=>(const ClusterTime&, const ClusterTime&) = default;
};

[[nodiscard]] constexpr ClusterTime operator+(ClusterTime t, Duration d) {
  return {t.ms + d.count()};
}
[[nodiscard]] constexpr Duration operator-(ClusterTime a, ClusterTime b) {
  return Duration(a.ms - b.ms);
}

}  // namespace clusterd
