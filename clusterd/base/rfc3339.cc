#include "clusterd/base/rfc3339.h"

#include <fmt/core.h>

#include <array>
#include <chrono>

namespace clusterd {
namespace {

constexpr std::string_view kShape = "0000-00-00T00:00:00";

bool is_digit(char c) {
  return c >= '0' && c <= '9';
}

}  // namespace

std::optional<ClusterTime> parse_time(std::string_view text) {
  if (text.size() <= kShape.size()) return std::nullopt;
  std::array<int, 6> parts{};  // year, month, day, hour, minute, second
  std::size_t part = 0;
  for (std::size_t i = 0; i < kShape.size(); ++i) {
    if (kShape[i] == '0') {
      if (!is_digit(text[i])) return std::nullopt;
      parts[part] = parts[part] * 10 + (text[i] - '0');
    } else {
      if (text[i] != kShape[i]) return std::nullopt;
      ++part;
    }
  }
  text.remove_prefix(kShape.size());
  std::int64_t ms = 0;
  if (text.front() == '.') {
    text.remove_prefix(1);
    for (std::int64_t worth = 100; !text.empty() && is_digit(text.front()); worth /= 10) {
      ms += (text.front() - '0') * worth;
      text.remove_prefix(1);
    }
  }
  const std::chrono::year_month_day day{std::chrono::year(parts[0]),
                                        std::chrono::month(static_cast<unsigned>(parts[1])),
                                        std::chrono::day(static_cast<unsigned>(parts[2]))};
  if (text != "Z" || !day.ok() || parts[3] > 23 || parts[4] > 59 || parts[5] > 60) {
    return std::nullopt;
  }
  const auto days = std::chrono::sys_days(day).time_since_epoch();
  const std::int64_t minutes = std::int64_t{days.count()} * 1440 + parts[3] * 60 + parts[4];
  return ClusterTime{(minutes * 60 + parts[5]) * 1000 + ms};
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
