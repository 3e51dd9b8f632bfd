// Text that may leave this process: valid UTF-8, bounded, without control characters.
//
// Everything that an agent, libvirt or an operator said ends up in messages, JSON and logs; what
// is checked here once need not be feared there.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "clusterd/base/time.h"

namespace clusterd {

// Bytes at the front that are well-formed UTF-8 (no overlong forms, no surrogates, nothing above
// U+10FFFF); all of them if the whole text is.
[[nodiscard]] std::size_t utf8_prefix(std::string_view text);

// True for well-formed UTF-8.
[[nodiscard]] bool is_utf8(std::string_view text);

// True if the text has a control character; tab, newline and carriage return are none.
[[nodiscard]] bool has_control(std::string_view text);

// Sanitizes untrusted text. Invalid UTF-8, C0 and C1 control characters, bidirectional formatting
// characters and the Unicode line and paragraph separators become '?'. Tab, newline and carriage
// return are kept. The result is cut after a whole character, to at most `limit` bytes.
[[nodiscard]] std::string tidy_text(std::string_view text, std::size_t limit);

// Like tidy_text, but for a table cell or a log line: each run of tabs and line breaks becomes one
// space, or is removed if it is at either end of the text.
[[nodiscard]] std::string sanitize_line(std::string_view text,
                                        std::size_t limit = std::string_view::npos);

// The text without the white space of XML (space, tab, line breaks) at both ends.
[[nodiscard]] std::string trimmed(std::string_view text);

// The last lines that say something, joined by " / ", printable ASCII only, at most `limit` bytes.
[[nodiscard]] std::string last_words(std::string_view output, std::size_t limit);

// A to Z made small, all else as it was.
[[nodiscard]] std::string lower_ascii(std::string_view text);

// "2.5 s", to the nearest tenth.
[[nodiscard]] std::string seconds_text(Duration span);

// Adds an item to a list in words, with `between` in front of it unless it is the first.
void add_to_list(std::string& list, std::string_view item, std::string_view between = ", ");

// "n1, n2", of any range of texts.
template <class Items>
[[nodiscard]] std::string joined(const Items& items, std::string_view between = ", ") {
  std::string list;
  for (const std::string_view item : items) add_to_list(list, item, between);
  return list;
}

}  // namespace clusterd
