#include "clusterd/base/text.h"

#include <algorithm>
#include <cstdint>

namespace clusterd {
namespace {

// Returns the length in bytes of the first character, or 0 if it is not well-formed.
std::size_t character(std::string_view text) {
  const auto byte = [&](std::size_t i) {
    return i < text.size() ? static_cast<unsigned char>(text[i]) : 0U;
  };
  const auto follows = [&](std::size_t i) { return (byte(i) & 0xc0U) == 0x80U; };
  const unsigned first = byte(0);
  if (text.empty()) return 0;
  if (first < 0x80) return 1;
  if (first >= 0xc2 && first <= 0xdf) return follows(1) ? 2 : 0;
  if (first >= 0xe0 && first <= 0xef) {
    const bool overlong = first == 0xe0 && byte(1) < 0xa0;
    const bool surrogate = first == 0xed && byte(1) > 0x9f;
    return follows(1) && follows(2) && !overlong && !surrogate ? 3 : 0;
  }
  if (first >= 0xf0 && first <= 0xf4) {
    const bool overlong = first == 0xf0 && byte(1) < 0x90;
    const bool too_big = first == 0xf4 && byte(1) > 0x8f;
    return follows(1) && follows(2) && follows(3) && !overlong && !too_big ? 4 : 0;
  }
  return 0;
}

bool is_control(char c) {
  const auto byte = static_cast<unsigned char>(c);
  if (byte == '\t' || byte == '\n' || byte == '\r') return false;
  return byte < 0x20 || byte == 0x7f;
}

// Takes one well-formed character. Returns true if it can control a terminal, break a line or
// reorder the text around it. The bidirectional characters are those that have the property
// Bidi_Control (Unicode Standard Annex 9, section 2).
bool is_unsafe(std::string_view bytes) {
  if (bytes.size() == 1) return is_control(bytes.front());
  std::uint32_t code = static_cast<unsigned char>(bytes.front()) & (0x7fU >> bytes.size());
  for (const char c : bytes.substr(1)) code = code << 6 | (static_cast<unsigned char>(c) & 0x3fU);
  const bool c1 = code <= 0x9f;
  const bool separator = code == 0x2028 || code == 0x2029;
  const bool bidirectional = code == 0x061c || code == 0x200e || code == 0x200f ||
                             (code >= 0x202a && code <= 0x202e) ||
                             (code >= 0x2066 && code <= 0x2069);
  return c1 || separator || bidirectional;
}

}  // namespace

std::size_t utf8_prefix(std::string_view text) {
  std::size_t good = 0;
  while (good < text.size()) {
    if (static_cast<unsigned char>(text[good]) < 0x80) {  // the common case
      ++good;
      continue;
    }
    const std::size_t size = character(text.substr(good));
    if (size == 0) break;
    good += size;
  }
  return good;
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
    const std::size_t size = character(text);
    const std::size_t step = size == 0 ? 1 : size;
    if (clean.size() + step > limit) break;
    if (size == 0 || is_unsafe(text.substr(0, size))) {
      clean += '?';
    } else {
      clean.append(text.substr(0, size));
    }
    text.remove_prefix(step);
  }
  return clean;
}

bool needs_escaping(std::string_view text) {
  return text.find('\r') != text.npos || sanitize_text(text, text.size()) != text;
}

std::string sanitize_line(std::string_view text, std::size_t limit) {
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
