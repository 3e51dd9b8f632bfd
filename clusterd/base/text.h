// Validates and sanitizes text. Output from agents, libvirt and operators ends up in messages, JSON
// and logs, so it must be valid UTF-8, bounded and free of control characters.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "clusterd/base/time.h"

namespace clusterd {

// Returns the length in bytes of the longest prefix that is well-formed UTF-8: no overlong forms,
// no surrogates and nothing above U+10FFFF.
[[nodiscard]] std::size_t utf8_prefix(std::string_view text);

[[nodiscard]] bool is_utf8(std::string_view text);

// Returns whether the text has a control character other than tab, newline and carriage return.
[[nodiscard]] bool has_control(std::string_view text);

// Returns whether the character is an ASCII letter or digit, in any locale.
[[nodiscard]] bool is_alphanumeric(char c);

// Returns whether the text has only ASCII letters, digits and the characters in `others`.
[[nodiscard]] bool is_plain_text(std::string_view text, std::string_view others = "._-");

// Returns whether the text has 1 to `limit` letters, digits, '.', '_' and '-', and starts with a
// letter or a digit.
[[nodiscard]] bool is_name_within(std::string_view text, std::size_t limit);

// Returns whether the text is a valid object name, which has at most 63 such characters.
[[nodiscard]] bool is_name(std::string_view text);

// Returns whether the text is a valid key of a label: a name, which may follow a DNS subdomain and
// a slash, as in Kubernetes. Selectors reserve the prefixes `vm/` and `node/`.
[[nodiscard]] bool is_label(std::string_view text);

// Sanitizes untrusted text. Invalid UTF-8, C0 and C1 control characters, bidirectional formatting
// characters and the Unicode line and paragraph separators become '?'. Tab, newline and carriage
// return are kept. The result is cut after a whole character, to at most `limit` bytes.
[[nodiscard]] std::string sanitize_text(std::string_view text, std::size_t limit);

// Returns whether the text has a carriage return, or a character that sanitize_text() replaces.
// Output that must preserve such a text has to escape it.
[[nodiscard]] bool needs_escaping(std::string_view text);

// Like sanitize_text, but for a table cell or a log line: each run of tabs and line breaks becomes
// one space, or is removed if it is at either end of the text.
[[nodiscard]] std::string sanitize_line(std::string_view text,
                                        std::size_t limit = std::string_view::npos);

// Returns the text without leading and trailing spaces, tabs and line breaks.
[[nodiscard]] std::string trimmed(std::string_view text);

// Returns as many of the last non-empty lines as fit in `limit` bytes, joined by " / ". Characters
// other than printable ASCII become '?'.
[[nodiscard]] std::string last_lines(std::string_view output, std::size_t limit);

// Converts A to Z to lower case and leaves all other bytes unchanged.
[[nodiscard]] std::string lower_ascii(std::string_view text);

// Appends `item` to `list`, after `between` unless the list is empty.
void add_to_list(std::string& list, std::string_view item, std::string_view between = ", ");

// Joins a range of strings, for example to "n1, n2".
template <class Items>
[[nodiscard]] std::string joined(const Items& items, std::string_view between = ", ") {
  std::string list;
  for (const std::string_view item : items) add_to_list(list, item, between);
  return list;
}

}  // namespace clusterd
