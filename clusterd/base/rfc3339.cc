#include "clusterd/base/rfc3339.h"

#include <cctz/time_zone.h>
#include <fmt/core.h>

#include <chrono>

namespace clusterd {

std::optional<ClusterTime> parse_time(std::string_view text) {
  cctz::time_point<Duration> time;
  if (!cctz::parse("%E4Y-%m-%dT%H:%M:%E*S%Ez", std::string(text), cctz::utc_time_zone(), &time)) {
    return std::nullopt;
  }
  return ClusterTime{time.time_since_epoch().count()};
}

std::string format_time(ClusterTime time) {
  using namespace std::chrono;
  const sys_time<Duration> point{Duration(time.ms)};
  const sys_days day = floor<days>(point);
  const year_month_day date(day);
  const hh_mm_ss clock(point - day);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z", static_cast<int>(date.year()),
                     static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()),
                     clock.hours().count(), clock.minutes().count(), clock.seconds().count(),
                     clock.subseconds().count());
}

}  // namespace clusterd
