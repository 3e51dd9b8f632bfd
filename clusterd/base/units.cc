#include "clusterd/base/units.h"

#include <fmt/core.h>

#include <array>
#include <string_view>

namespace clusterd {
namespace {

std::string with_decimals(double value, int decimals, std::string_view unit) {
  std::string number = fmt::format("{:.{}f}", value, decimals);
  number.erase(number.find_last_not_of('0') + 1);
  if (number.back() == '.') number.pop_back();
  return fmt::format("{} {}", number, unit);
}

std::string in_two_units(std::uint64_t count, std::uint64_t per_large, std::string_view large,
                         std::string_view small) {
  if (count % per_large == 0) return fmt::format("{} {}", count / per_large, large);
  return fmt::format("{} {} {} {}", count / per_large, large, count % per_large, small);
}

std::string format_milliseconds(std::uint64_t ms) {
  const std::uint64_t seconds = (ms + 500) / 1000;
  if (seconds < 120) {
    return with_decimals(static_cast<double>(ms) / 1000, ms < 10 ? 3 : ms < 10'000 ? 2 : 1, "s");
  }
  if (seconds < 3600) return in_two_units(seconds, 60, "min", "s");
  if (seconds < 48 * 3600) return in_two_units(seconds / 60, 60, "h", "min");
  return in_two_units(seconds / 3600, 24, "d", "h");
}

}  // namespace

std::string format_size(std::uint64_t bytes) {
  constexpr std::array kUnits{"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
  auto value = static_cast<double>(bytes);
  std::size_t unit = 0;
  for (; value >= 1024 && unit + 1 < kUnits.size(); ++unit) value /= 1024;
  return with_decimals(value, 2, kUnits[unit]);
}

std::string format_duration(Duration span) {
  const auto ms = static_cast<std::uint64_t>(span.count());
  return span.count() < 0 ? "-" + format_milliseconds(0 - ms) : format_milliseconds(ms);
}

}  // namespace clusterd
