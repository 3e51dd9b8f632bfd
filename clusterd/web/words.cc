#include "clusterd/web/words.h"

#include <array>
#include <cstdio>
#include <ctime>
#include <map>

namespace clusterd::web {
namespace {

constexpr std::uint64_t kMiB = 1024 * 1024;
constexpr std::uint64_t kGiB = 1024 * kMiB;

std::string number_text(double number, const char* unit) {
  std::array<char, 48> text{};
  const char* format = number > 0 && number < 9.95 ? "%.1f%s" : "%.0f%s";
  std::snprintf(text.data(), text.size(), format, number, unit);
  return text.data();
}

double in(std::uint64_t unit, std::uint64_t bytes) {
  return static_cast<double>(bytes) / static_cast<double>(unit);
}

}  // namespace

std::string clock_of(std::string_view time) {
  return std::string(time.size() < 19 ? time : time.substr(11, 8));
}
std::string day_of(std::string_view time) {
  return std::string(time.substr(0, 10));
}

std::string seconds_text(std::int64_t ms) {
  std::array<char, 32> text{};
  const double seconds = static_cast<double>(ms) / 1000;
  std::snprintf(text.data(), text.size(), ms < 99'950 ? "%.2f s" : "%.0f s", seconds);
  return text.data();
}

std::string size_text(std::uint64_t bytes) {
  return bytes < kGiB ? number_text(in(kMiB, bytes), " MiB") : number_text(in(kGiB, bytes), " GiB");
}

std::string share_text(std::uint64_t used, std::uint64_t total) {
  const std::uint64_t unit = total < kGiB ? kMiB : kGiB;
  return number_text(in(unit, used), " of ") + size_text(total);
}

std::string count_text(std::size_t count, const char* one, const char* many) {
  return std::to_string(count) + " " + (count == 1 ? one : many);
}

const char* name_of(Tone tone) {
  static constexpr std::array<const char*, 5> kNames = {"bad", "warn", "busy", "off", "ok"};
  return kNames.at(static_cast<std::size_t>(tone));
}

// States as in docs/api.md; one that is new here is shown as a warning, not as well.
Tone tone_of_node(std::string_view state) {
  static const std::map<std::string_view, Tone> kTones = {
      {"online", Tone::ok}, {"joining", Tone::busy},   {"fencing", Tone::bad},
      {"lost", Tone::bad},  {"condemned", Tone::bad},  {"dead", Tone::off},
      {"left", Tone::off},  {"maintenance", Tone::off}};
  const auto found = kTones.find(state);
  return found == kTones.end() ? Tone::warn : found->second;
}

Tone tone_of_vm(std::string_view state, std::string_view health) {
  static const std::map<std::string_view, Tone> kTones = {
      {"running", Tone::ok},     {"starting", Tone::busy}, {"stopping", Tone::busy},
      {"migrating", Tone::busy}, {"stopped", Tone::off},   {"failed", Tone::bad},
      {"unknown", Tone::bad},    {"stuck", Tone::bad},     {"duplicate", Tone::bad},
      {"held", Tone::bad}};
  const auto found = kTones.find(state);
  const Tone tone = found == kTones.end() ? Tone::warn : found->second;
  if (tone != Tone::ok) return tone;
  if (health == "unhealthy") return Tone::bad;
  const bool doubtful = health == "degraded" || health == "suspect" || health == "unknown";
  return doubtful ? Tone::warn : Tone::ok;
}

}  // namespace clusterd::web
