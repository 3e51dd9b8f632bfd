#include "clusterd/web/format.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <cctype>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"

namespace clusterd::web {

std::string url_encode(std::string_view text) {
  std::string result;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool plain = std::isalnum(byte) != 0 || c == '.' || c == '_' || c == '-';
    result += plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return result;
}

std::string clock_of(ClusterTime time) {
  const std::string text = format_time(time);
  return text.substr(text.find('T') + 1, 8);
}

std::string day_of(ClusterTime time) {
  const std::string text = format_time(time);
  return text.substr(0, text.find('T'));
}

std::string as_words(std::string_view name) {
  std::string words(name);
  std::ranges::replace(words, '_', ' ');
  return words;
}

std::string count_text(std::size_t count, const char* one, const char* many) {
  return fmt::format("{} {}", count, count == 1 ? one : many);
}

std::string prose_list(const std::vector<std::string>& names) {
  constexpr std::size_t kMaxItems = 8;
  if (names.empty()) return "";
  const std::size_t leading = std::min(names.size(), kMaxItems) - 1;
  std::string text;
  for (std::size_t i = 0; i < leading; ++i) add_to_list(text, names[i]);
  const std::size_t rest = names.size() - leading;
  add_to_list(text, rest == 1 ? names.back() : fmt::format("{} more", rest), " and ");
  return text;
}

const char* css_class(Tone tone) {
  static constexpr std::array<const char*, 5> kNames = {"bad", "warn", "busy", "off", "ok"};
  return kNames.at(static_cast<std::size_t>(tone));
}

Tone tone_of(NodeStatus state) {
  switch (state) {
    case NodeStatus::online:
      return Tone::ok;
    case NodeStatus::joining:
      return Tone::busy;
    case NodeStatus::maintenance:
    case NodeStatus::dead:
    case NodeStatus::offline:
      return Tone::off;
    case NodeStatus::lost:
    case NodeStatus::fencing:
    case NodeStatus::fenced_but_alive:
    case NodeStatus::replaced:
      return Tone::bad;
    case NodeStatus::daemon_down:
    case NodeStatus::unknown:
      break;
  }
  return Tone::warn;
}

Tone tone_of(VmStatus state, Health health) {
  switch (state) {
    case VmStatus::starting:
    case VmStatus::stopping:
    case VmStatus::migrating:
      return Tone::busy;
    case VmStatus::stopped:
      return Tone::off;
    case VmStatus::pending:
    case VmStatus::paused:
    case VmStatus::preempted:
      return Tone::warn;
    case VmStatus::failed:
    case VmStatus::unknown:
    case VmStatus::stuck:
    case VmStatus::duplicate:
    case VmStatus::held:
      return Tone::bad;
    case VmStatus::running:
      break;
  }
  if (health == Health::unhealthy || health == Health::boot_overdue) return Tone::bad;
  const bool doubtful = health == Health::degraded || health == Health::suspect ||
                        health == Health::unknown || health == Health::agent_silent ||
                        health == Health::unproven;
  return doubtful ? Tone::warn : Tone::ok;
}

}  // namespace clusterd::web
