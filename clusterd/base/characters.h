// Names the characters that a reader cannot see, or takes for others. They come with text that is
// pasted from a word processor or a browser.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace clusterd {

enum class CharacterKind : std::uint8_t {
  ordinary,
  control,    // includes tabs, line breaks and the code points that are no characters
  invisible,  // a space other than U+0020, or a mark without a width
  quote,      // looks like ' or "
  dash,       // looks like -
};

// Removes the first character of `text`, and returns its code point. Precondition: `text` is UTF-8
// and not empty.
char32_t take_character(std::string_view& text);

[[nodiscard]] CharacterKind kind_of_character(char32_t code);

// Returns a phrase such as "a no-break space (U+00A0)".
[[nodiscard]] std::string character_name(char32_t code);

// Returns the first character that is not ordinary, or nullopt. Stops at invalid UTF-8.
[[nodiscard]] std::optional<char32_t> first_odd_character(std::string_view text);

}  // namespace clusterd
