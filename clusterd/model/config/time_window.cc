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

// Reads " UTC", " UTC+HH:MM" or " UTC-HH:MM".
std::optional<Duration> parse_fixed_offset(std::string_view text) {
  if (text == " UTC") return Duration(0);
  if (!text.starts_with(" UTC+") && !text.starts_with(" UTC-")) return std::nullopt;
  const auto size = parse_time_of_day(text.substr(5));
  if (!size || *size > std::chrono::hours(14)) return std::nullopt;
  return text[4] == '+' ? *size : -*size;
}

Duration within_day(Duration time) {
  return (time % TimeWindow::kDay + TimeWindow::kDay) % TimeWindow::kDay;
}

}  // namespace

std::optional<TimeWindow> TimeWindow::parse(std::string_view text, const UtcOffsets& zone,
                                            Duration calendar_offset) {
  constexpr std::size_t kZoneAt = 11;
  if (text.size() < kZoneAt || text[5] != '-') return std::nullopt;
  const auto start = parse_time_of_day(text.substr(0, 5));
  const auto end = parse_time_of_day(text.substr(6, 5));
  if (!start || !end || start == end) return std::nullopt;
  TimeWindow window;
  window.start_ = *start;
  window.length_ = within_day(*end - *start);
  window.calendar_offset_ = calendar_offset;
  if (text.size() == kZoneAt && !zone.empty()) {
    window.zone_ = &zone;
  } else if (const auto offset = parse_fixed_offset(text.substr(kZoneAt))) {
    window.fixed_offset_ = *offset;
  } else {
    return std::nullopt;
  }
  return window;
}

Duration TimeWindow::offset_at(ClusterTime at) const {
  return calendar_offset_ +
         (zone_ == nullptr ? fixed_offset_ : utc_offset_at(*zone_, at + calendar_offset_));
}

// A local time that occurs twice means its first occurrence. One that is skipped is moved later by
// the length of the gap.
ClusterTime TimeWindow::time_of(Duration local) const {
  const auto with = [&](Duration offset) { return ClusterTime{(local - offset).count()}; };
  const Duration before = offset_at(with(calendar_offset_ + kDay));
  const Duration after = offset_at(with(calendar_offset_ - kDay));
  const bool has_changed = offset_at(with(before)) != before && offset_at(with(after)) == after;
  return with(has_changed ? after : before);
}

Duration TimeWindow::last_local_opening(ClusterTime at) const {
  const Duration local = Duration(at.ms) + offset_at(at);
  const Duration opening = local - within_day(local - start_);
  // Near a change of the offset, the order of local times is not that of real times.
  if (time_of(opening) > at) return opening - kDay;
  return time_of(opening + kDay) <= at ? opening + kDay : opening;
}

ClusterTime TimeWindow::after_last_opening(ClusterTime at, Duration interval) const {
  return time_of(last_local_opening(at) + interval);
}

ClusterTime TimeWindow::next_open(ClusterTime at) const {
  const Duration opening = last_local_opening(at);
  const ClusterTime opened = time_of(opening);
  ClusterTime closes = time_of(opening + length_);
  // A window whose hour is skipped still opens on that day.
  if (closes <= opened) closes = opened + length_;
  return at < closes ? at : time_of(opening + kDay);
}

}  // namespace clusterd
