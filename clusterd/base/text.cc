#include "clusterd/base/text.h"

#include <utf8cpp/utf8.h>

#include <algorithm>
#include <cstdint>

namespace clusterd {
namespace {

bool is_control(char c) {
  const auto byte = static_cast<unsigned char>(c);
  if (byte == '\t' || byte == '\n' || byte == '\r') return false;
  return byte < 0x20 || byte == 0x7f;
}

// Returns true if the character can control a terminal, break a line or reorder the text around it.
// The bidirectional characters are those that have the property Bidi_Control (Unicode Standard
// Annex 9, section 2).
bool is_unsafe(std::uint32_t code) {
  if (code < 0x80) return is_control(static_cast<char>(code));
  const bool c1 = code <= 0x9f;
  const bool separator = code == 0x2028 || code == 0x2029;
  const bool bidirectional = code == 0x061c || code == 0x200e || code == 0x200f ||
                             (code >= 0x202a && code <= 0x202e) ||
                             (code >= 0x2066 && code <= 0x2069);
  return c1 || separator || bidirectional;
}

}  // namespace

std::size_t utf8_prefix(std::string_view text) {
  const auto is_ascii = [](char c) { return static_cast<unsigned char>(c) < 0x80; };
  const auto rest = std::ranges::find_if_not(text, is_ascii);  // most texts have nothing else
  return static_cast<std::size_t>(utf8::find_invalid(rest, text.end()) - text.begin());
}

bool is_utf8(std::string_view text) {
  return utf8_prefix(text) == text.size();
}

bool is_alphanumeric(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
}

bool is_plain_text(std::string_view text, std::string_view others) {
  return std::ranges::all_of(
      text, [&](char c) { return is_alphanumeric(c) || others.find(c) != others.npos; });
}

bool is_name_within(std::string_view text, std::size_t limit) {
  return !text.empty() && text.size() <= limit && is_alphanumeric(text.front()) &&
         is_plain_text(text);
}

bool is_name(std::string_view text) {
  return is_name_within(text, 63);
}

bool is_label(std::string_view text) {
  const std::size_t slash = text.find('/');
  if (slash == text.npos) return is_name(text);
  const std::string prefix(text.substr(0, slash));
  if (!is_name_within(prefix, 253) || !is_alphanumeric(prefix.back())) return false;
  if (prefix == "vm" || prefix == "node" || prefix != lower_ascii(prefix)) return false;
  for (const char* invalid : {"_", "..", ".-", "-."}) {
    if (prefix.find(invalid) != prefix.npos) return false;
  }
  return is_name(text.substr(slash + 1));
}

bool has_control(std::string_view text) {
  for (const char c : text) {
    if (is_control(c)) return true;
  }
  return false;
}

std::string sanitize_text(std::string_view text, std::size_t limit) {
  std::string clean;
  while (!text.empty()) {
    const char* at = text.data();
    const char* const invalid = at + utf8_prefix(text);
    while (at != invalid) {
      const char* const first = at;
      const std::uint32_t code = utf8::unchecked::next(at);
      const std::string_view bytes(first, at);
      if (clean.size() + bytes.size() > limit) return clean;
      clean += is_unsafe(code) ? std::string_view("?") : bytes;
    }
    text.remove_prefix(static_cast<std::size_t>(invalid - text.data()));
    if (text.empty() || clean.size() >= limit) break;
    clean += '?';
    text.remove_prefix(1);
  }
  return clean;
}

bool needs_escaping(std::string_view text) {
  return text.find('\r') != text.npos || sanitize_text(text, text.size()) != text;
}

std::string sanitize_line(std::string_view text, std::size_t limit) {
  const auto is_printable = [](char c) { return c >= ' ' && c <= '~'; };
  if (std::ranges::all_of(text, is_printable)) return std::string(text.substr(0, limit));
  std::string line;
  bool gap = false;
  for (const char c : sanitize_text(text, limit)) {
    const bool breaks = c == '\n' || c == '\r' || c == '\t';
    if (!breaks) {
      if (gap && !line.empty()) line += ' ';
      line += c;
    }
    gap = breaks;
  }
  return line;
}

std::string trimmed(std::string_view text) {
  constexpr std::string_view kSpace = " \t\r\n";
  const auto first = text.find_first_not_of(kSpace);
  if (first == std::string_view::npos) return {};
  return std::string(text.substr(first, text.find_last_not_of(kSpace) - first + 1));
}

std::string last_lines(std::string_view output, std::size_t limit) {
  std::string kept;
  while (!output.empty()) {
    const std::size_t start = output.find_last_of("\n\r") + 1;  // npos + 1 is 0
    std::string line;
    for (const char c : output.substr(start)) line += (c >= ' ' && c <= '~') ? c : '?';
    output = output.substr(0, start == 0 ? 0 : start - 1);
    const std::size_t end = line.find_last_not_of(' ');
    if (end == line.npos) continue;
    line.resize(end + 1);
    if (kept.size() + line.size() + 3 > limit) {
      if (kept.empty()) kept = line.substr(0, limit);
      break;
    }
    kept = kept.empty() ? line : line + " / " + kept;
  }
  return kept;
}

std::string lower_ascii(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  }
  return lower;
}

void add_to_list(std::string& list, std::string_view item, std::string_view between) {
  if (!list.empty()) list += between;
  list += item;
}

}  // namespace clusterd
