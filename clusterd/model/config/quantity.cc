#include "clusterd/model/config/quantity.h"

#include <fmt/core.h>

#include <charconv>
#include <limits>
#include <string_view>

#include "clusterd/base/text.h"

namespace clusterd {
namespace {

struct QuantityUnit {
  schema::Kind kind;
  std::uint64_t scale;
  std::string_view suffix;    // the spelling that is written; empty: the unit is only read
  std::string_view synonyms;  // the spellings that are read, each between two spaces
};

// The units of each kind are in ascending order. KB, MB, GB and TB are missing on purpose: libvirt
// reads them as powers of 1000, and vSphere as powers of 1024.
constexpr QuantityUnit kQuantityUnits[] = {
    {schema::Kind::count, 1, "", "  "},
    {schema::Kind::percent, 1, "%", " % "},
    {schema::Kind::factor, 1000, "", "  "},
    {schema::Kind::duration, 1, "ms", " ms msec "},
    {schema::Kind::duration, 1000, "s", " s sec secs second seconds "},
    {schema::Kind::duration, 60'000, "m", " m min mins minute minutes "},
    {schema::Kind::duration, 3'600'000, "h", " h hr hour hours "},
    {schema::Kind::duration, 86'400'000, "", " d day days "},
    {schema::Kind::duration, 604'800'000, "", " w week weeks "},
    {schema::Kind::size, 1, "B", " b "},
    {schema::Kind::size, 1ULL << 10, "KiB", " k ki kib "},
    {schema::Kind::size, 1ULL << 20, "MiB", " m mi mib "},
    {schema::Kind::size, 1ULL << 30, "GiB", " g gi gib "},
    {schema::Kind::size, 1ULL << 40, "TiB", " t ti tib "}};

struct QuantityTerm {
  std::uint64_t value;  // in the stored unit
  std::uint64_t scale;  // of the unit in which it was written
};

// Removes the first `length` characters from `text`, or all if it is shorter, and returns them.
std::string_view take_quantity_part(std::string_view& text, std::size_t length) {
  const std::string_view part = text.substr(0, length);
  text.remove_prefix(part.size());
  return part;
}

// Removes a number and its unit from the start of `text`. Returns nullopt for invalid syntax, on
// overflow, and if the value is not a whole multiple of the stored unit.
std::optional<QuantityTerm> take_quantity_term(std::string_view& text, schema::Kind kind) {
  constexpr std::string_view kDigits = "0123456789";
  constexpr std::size_t kMaxDecimals = 6;  // the product with the largest scale fits in 64 bits
  std::uint64_t whole = 0;
  const std::string_view digits = take_quantity_part(text, text.find_first_not_of(kDigits));
  if (std::from_chars(digits.data(), digits.data() + digits.size(), whole).ec != std::errc()) {
    return std::nullopt;
  }
  std::uint64_t numerator = 0;
  std::uint64_t denominator = 1;
  if (text.starts_with('.')) {
    text.remove_prefix(1);
    const std::string_view decimals = take_quantity_part(text, text.find_first_not_of(kDigits));
    if (decimals.empty() || decimals.size() > kMaxDecimals) return std::nullopt;
    for (const char digit : decimals) {
      numerator = 10 * numerator + static_cast<std::uint64_t>(digit - '0');
      denominator *= 10;
    }
  }
  const std::string suffix = trimmed(take_quantity_part(text, text.find_first_of(kDigits)));
  if (suffix.find(' ') != std::string::npos) return std::nullopt;
  // Durations are case-sensitive, because systemd reads "M" as months.
  const std::string word = " " + (kind == schema::Kind::size ? lower_ascii(suffix) : suffix) + " ";
  for (const QuantityUnit& unit : kQuantityUnits) {
    if (unit.kind != kind || unit.synonyms.find(word) == std::string_view::npos) continue;
    if (whole >= std::numeric_limits<std::uint64_t>::max() / unit.scale) return std::nullopt;
    if (numerator * unit.scale % denominator != 0) return std::nullopt;
    return QuantityTerm{whole * unit.scale + numerator * unit.scale / denominator, unit.scale};
  }
  return std::nullopt;
}

}  // namespace

std::optional<std::uint64_t> parse_quantity(const std::string& text, schema::Kind kind) {
  if (text == "0") return 0;
  std::string_view rest = text;
  auto sum = take_quantity_term(rest, kind);
  // The parts of a duration must have descending units, so that "1m30m" is noticed as a mistake.
  while (sum && !rest.empty() && kind == schema::Kind::duration) {
    const auto term = take_quantity_term(rest, kind);
    if (!term || term->scale >= sum->scale ||
        term->value > std::numeric_limits<std::uint64_t>::max() - sum->value) {
      return std::nullopt;
    }
    sum = QuantityTerm{sum->value + term->value, term->scale};
  }
  if (!sum || !rest.empty()) return std::nullopt;
  return sum->value;
}

std::string format_quantity(std::uint64_t value, schema::Kind kind) {
  if (kind == schema::Kind::factor) return fmt::format("{}.{:03}", value / 1000, value % 1000);
  std::string text;
  for (const QuantityUnit& unit : kQuantityUnits) {
    if (unit.kind != kind || value % unit.scale != 0 || (value == 0 && unit.scale > 1)) continue;
    if (unit.suffix.empty() && unit.scale > 1) continue;
    text = fmt::format("{}{}", value / unit.scale, unit.suffix);
  }
  return text;
}

std::string quantity_pattern(schema::Kind kind) {
  std::string units;
  for (const QuantityUnit& unit : kQuantityUnits) {
    if (unit.kind != kind) continue;
    for (const char c : unit.synonyms.substr(1)) {
      if (c == ' ') {
        units += '|';
      } else if (kind == schema::Kind::size) {
        units += {'[', c, static_cast<char>(c - 'a' + 'A'), ']'};
      } else {
        units += c;
      }
    }
  }
  if (units.ends_with('|')) units.pop_back();
  return fmt::format(R"(^(0|([0-9]+(\.[0-9]+)?\s*({})\s*){})$)", units,
                     kind == schema::Kind::duration ? "+" : "");
}

}  // namespace clusterd
