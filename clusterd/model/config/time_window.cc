#include "clusterd/model/config/time_window.h"

namespace clusterd {
namespace {

// Reads "HH:MM", up to 23:59.
std::optional<Duration> parse_time_of_day(std::string_view text) {
  const auto number = [&](std::size_t at) {
    const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
    if (!is_digit(text[at]) || !is_digit(text[at + 1])) return 99;
    return (text[at] - '0') * 10 + (text[at + 1] - '0');
  };
  if (text.size() != 5 || text[2] != ':' || number(0) > 23 || number(3) > 59) return std::nullopt;
  return std::chrono::hours(number(0)) + std::chrono::minutes(number(3));
}

Duration within_day(Duration time) {
  return (time % TimeWindow::kDay + TimeWindow::kDay) % TimeWindow::kDay;
}

}  // namespace

std::optional<TimeWindow> TimeWindow::parse(std::string_view text) {
  constexpr std::size_t kOffsetAt = 15;
  if (text.size() < kOffsetAt || text[5] != '-' || text.substr(11, 4) != " UTC") {
    return std::nullopt;
  }
  const auto start = parse_time_of_day(text.substr(0, 5));
  const auto end = parse_time_of_day(text.substr(6, 5));
  if (!start || !end || start == end) return std::nullopt;
  Duration offset{0};
  if (text.size() > kOffsetAt) {
    const char sign = text[kOffsetAt];
    const auto size = parse_time_of_day(text.substr(kOffsetAt + 1));
    if (!size || (sign != '+' && sign != '-') || *size > std::chrono::hours(14)) {
      return std::nullopt;
    }
    offset = sign == '+' ? *size : -*size;
  }
  return TimeWindow(within_day(*start - offset), within_day(*end - *start));
}

ClusterTime TimeWindow::last_opening(ClusterTime at) const {
  return at + -within_day(Duration(at.ms) - start_);
}

ClusterTime TimeWindow::next_open(ClusterTime at) const {
  const ClusterTime opened = last_opening(at);
  return at - opened < length_ ? at : opened + kDay;
}

}  // namespace clusterd
