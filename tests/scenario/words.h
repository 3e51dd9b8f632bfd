// Parses the words of a scenario line: numbers, times, sizes and lists.
#pragma once

#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/queue.h"

namespace clusterd::scenario {

using Words = std::vector<std::string>;

// An invalid line, or an expectation that does not hold.
struct Failure : std::runtime_error {
  template <class... Arguments>
  explicit Failure(fmt::format_string<Arguments...> format, Arguments&&... arguments)
      : std::runtime_error(fmt::format(format, std::forward<Arguments>(arguments)...)) {}
};

// Splits the text at each separator outside double quotes. Keeps the quotes and omits empty words.
inline Words split(const std::string& text, char separator = ' ') {
  Words words(1);
  bool quoted = false;
  for (const char c : text) {
    if (c == '"') quoted = !quoted;
    if (c == separator && !quoted) {
      words.emplace_back();
    } else {
      words.back() += c;
    }
  }
  if (quoted) throw Failure("missing closing quote in '{}'", text);
  std::erase(words, "");
  return words;
}

inline std::string joined(const Words& words, std::size_t from = 0) {
  std::string text;
  for (std::size_t i = from; i < words.size(); ++i) text += (i == from ? "" : " ") + words[i];
  return text;
}

inline const std::string& word(const Words& words, std::size_t index) {
  if (index >= words.size()) throw Failure("missing argument after '{}'", joined(words));
  return words[index];
}

inline std::uint64_t number(const std::string& text) {
  if (text.empty() || text.find_first_not_of("0123456789") != std::string::npos) {
    throw Failure("invalid number '{}'", text);
  }
  return std::stoull(text);
}

// Returns the number in a name such as "n3" or "vm12".
inline std::uint32_t numbered(const std::string& text, const std::string& prefix) {
  if (!text.starts_with(prefix)) throw Failure("expected {}<number>, not '{}'", prefix, text);
  return static_cast<std::uint32_t>(number(text.substr(prefix.size())));
}

inline std::uint32_t vm_number(const std::string& text) {
  return numbered(text, "vm");
}
inline std::uint32_t node_number(const std::string& text) {
  return numbered(text, "n");
}

// Parses a time such as 150ms, 9s, 2m or 3h.
inline sim::SimTime span(const std::string& text) {
  static const std::map<std::string, sim::SimTime> kUnits = {{"ms", std::chrono::milliseconds(1)},
                                                             {"s", std::chrono::seconds(1)},
                                                             {"m", std::chrono::seconds(60)},
                                                             {"h", std::chrono::seconds(3600)}};
  const std::size_t digits = std::min(text.find_first_not_of("0123456789"), text.size());
  const auto unit = kUnits.find(text.substr(digits));
  if (unit == kUnits.end()) throw Failure("expected a time such as 150ms or 2m, not '{}'", text);
  return unit->second * static_cast<std::int64_t>(number(text.substr(0, digits)));
}

inline std::uint64_t gibibytes(const std::string& text) {
  if (!text.ends_with('G')) throw Failure("expected a size such as 8G, not '{}'", text);
  return number(text.substr(0, text.size() - 1)) << 30;
}

inline std::set<std::string> name_set(const std::string& text) {
  const Words names = split(text, ',');
  return {names.begin(), names.end()};
}

// Returns true for `yes` and false for `no`. Any other text is an error.
inline bool either(const std::string& text, const std::string& yes, const std::string& no) {
  if (text != yes && text != no) throw Failure("expected '{}' or '{}', not '{}'", yes, no, text);
  return text == yes;
}

// Returns the value that has this name in YAML and JSON.
template <class Enum>
Enum value_of(const std::string& name) {
  for (std::uint8_t i = 0; i < yaml_values(Enum{}).size(); ++i) {
    if (yaml_value(static_cast<Enum>(i)) == name) return static_cast<Enum>(i);
  }
  throw Failure("unknown value '{}'", name);
}

// Parses key=value or key="some value".
inline std::pair<std::string, std::string> key_and_value(const std::string& text) {
  const std::size_t at = text.find('=');
  if (at == std::string::npos) throw Failure("expected key=value, not '{}'", text);
  std::string value = text.substr(at + 1);
  std::erase(value, '"');
  return {text.substr(0, at), value};
}

}  // namespace clusterd::scenario
