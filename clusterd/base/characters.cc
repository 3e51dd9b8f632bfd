#include "clusterd/base/characters.h"

#include <fmt/core.h>
#include <utf8cpp/utf8.h>

#include <algorithm>
#include <array>

#include "clusterd/base/text.h"

namespace clusterd {
namespace {

struct CharacterRange {
  char32_t first;
  char32_t last;
  CharacterKind kind;
  const char* name;
};

// The first range that contains a character describes it.
constexpr auto kOddCharacters = std::to_array<CharacterRange>({
    {0x0009, 0x0009, CharacterKind::control, "a tab"},
    {0x000a, 0x000a, CharacterKind::control, "a line break"},
    {0x000d, 0x000d, CharacterKind::control, "a carriage return"},
    {0x0000, 0x001f, CharacterKind::control, "a control character"},
    {0x007f, 0x009f, CharacterKind::control, "a control character"},
    {0x00a0, 0x00a0, CharacterKind::invisible, "a no-break space"},
    {0x00ad, 0x00ad, CharacterKind::invisible, "a soft hyphen"},
    {0x061c, 0x061c, CharacterKind::control, "a text direction mark"},
    {0x2000, 0x200a, CharacterKind::invisible, "a typographic space"},
    {0x200b, 0x200d, CharacterKind::invisible, "a zero-width character"},
    {0x200e, 0x200f, CharacterKind::control, "a text direction mark"},
    {0x2010, 0x2015, CharacterKind::dash, "a typographic dash"},
    {0x2018, 0x201f, CharacterKind::quote, "a typographic quote"},
    {0x2028, 0x2029, CharacterKind::control, "a line separator"},
    {0x202a, 0x202e, CharacterKind::control, "a text direction mark"},
    {0x202f, 0x202f, CharacterKind::invisible, "a no-break space"},
    {0x205f, 0x205f, CharacterKind::invisible, "a typographic space"},
    {0x2060, 0x2064, CharacterKind::invisible, "a zero-width character"},
    {0x2066, 0x2069, CharacterKind::control, "a text direction mark"},
    {0x2212, 0x2212, CharacterKind::dash, "a typographic minus"},
    {0x3000, 0x3000, CharacterKind::invisible, "an ideographic space"},
    {0xfeff, 0xfeff, CharacterKind::invisible, "a byte order mark"},
    {0xfffe, 0xffff, CharacterKind::control, "a noncharacter"},
});

const CharacterRange& range_of_character(char32_t code) {
  static constexpr CharacterRange kOrdinary{0, 0, CharacterKind::ordinary, "the character"};
  if (code >= ' ' && code <= '~') return kOrdinary;
  const auto* found = std::ranges::find_if(kOddCharacters, [&](const CharacterRange& range) {
    return code >= range.first && code <= range.last;
  });
  return found == kOddCharacters.end() ? kOrdinary : *found;
}

}  // namespace

char32_t take_character(std::string_view& text) {
  const char* next = text.data();
  const char32_t code = utf8::unchecked::next(next);
  text.remove_prefix(static_cast<std::size_t>(next - text.data()));
  return code;
}

CharacterKind kind_of_character(char32_t code) {
  return range_of_character(code).kind;
}

std::string character_name(char32_t code) {
  return fmt::format("{} (U+{:04X})", range_of_character(code).name, std::uint32_t{code});
}

std::optional<char32_t> first_odd_character(std::string_view text) {
  for (text = text.substr(0, utf8_prefix(text)); !text.empty();) {
    const char32_t code = take_character(text);
    if (kind_of_character(code) != CharacterKind::ordinary) return code;
  }
  return std::nullopt;
}

}  // namespace clusterd
