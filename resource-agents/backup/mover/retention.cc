#include "resource-agents/backup/mover/retention.h"

#include <array>
#include <chrono>
#include <optional>

namespace clusterd::mover {
namespace {

constexpr std::size_t kRetentionRules = 6;

// Returns the numbers of the point's periods, in the order of the members of Retention. Weeks
// begin on Monday.
std::array<std::int64_t, kRetentionRules> periods_of(const Point& point, std::size_t position,
                                                     const UtcOffsets& zone) {
  const std::int64_t hour = point.time_ms / 3'600'000;
  const std::int64_t day =
      (point.time_ms + utc_offset_at(zone, ClusterTime{point.time_ms}).count()) / 86'400'000;
  const std::chrono::year_month_day date{std::chrono::sys_days(std::chrono::days(day))};
  const std::int64_t year = static_cast<int>(date.year());
  return {static_cast<std::int64_t>(position),
          hour,
          day,
          (day + 3) / 7,
          year * 12 + static_cast<unsigned>(date.month()),
          year};
}

struct RetentionCount {
  std::array<std::uint32_t, kRetentionRules> left{};
  std::array<std::optional<std::int64_t>, kRetentionRules> period{};
};

}  // namespace

std::vector<Point> expired_points(const std::vector<Point>& points,
                                  const std::map<std::string, Retention>& keep,
                                  const UtcOffsets& zone) {
  std::map<std::string, RetentionCount> counts;
  std::vector<Point> expired;
  for (std::size_t position = points.size(); position-- > 0;) {
    const Point& point = points[position];
    const auto rules = keep.find(point.vm);
    if (rules == keep.end() || rules->second.keeps_all() || !point.name.empty()) continue;
    const Retention& k = rules->second;
    const RetentionCount initial{{k.last, k.hourly, k.daily, k.weekly, k.monthly, k.yearly}};
    // Every rule keeps the first point that it sees, which is the newest one.
    RetentionCount& count = counts.try_emplace(point.vm, initial).first->second;
    const auto periods = periods_of(point, position, zone);
    bool kept = false;
    for (std::size_t rule = 0; rule < kRetentionRules; ++rule) {
      if (count.left[rule] == 0 || count.period[rule] == periods[rule]) continue;
      --count.left[rule];
      count.period[rule] = periods[rule];
      kept = true;
    }
    if (!kept) expired.push_back(point);
  }
  return expired;
}

}  // namespace clusterd::mover
