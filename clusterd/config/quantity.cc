#include "clusterd/config/quantity.h"

#include <fmt/core.h>

#include <charconv>
#include <limits>
#include <string_view>

namespace clusterd {
namespace {

struct QuantityUnit {
  schema::Kind kind;
  std::string_view suffix;
  std::uint64_t scale;
};

// The units of each kind are in ascending order.
constexpr QuantityUnit kQuantityUnits[] = {{schema::Kind::count, "", 1},
                                           {schema::Kind::percent, "%", 1},
                                           {schema::Kind::factor, "", 1000},
                                           {schema::Kind::duration, "ms", 1},
                                           {schema::Kind::duration, "s", 1000},
                                           {schema::Kind::duration, "m", 60'000},
                                           {schema::Kind::duration, "h", 3'600'000},
                                           {schema::Kind::size, "B", 1},
                                           {schema::Kind::size, "KiB", 1ULL << 10},
                                           {schema::Kind::size, "MiB", 1ULL << 20},
                                           {schema::Kind::size, "GiB", 1ULL << 30},
                                           {schema::Kind::size, "TiB", 1ULL << 40}};

}  // namespace

std::optional<std::uint64_t> parse_quantity(const std::string& text, schema::Kind kind) {
  std::uint64_t whole = 0;
  const auto [end, failure] = std::from_chars(text.data(), text.data() + text.size(), whole);
  if (failure != std::errc()) return std::nullopt;
  std::string suffix(end, text.data() + text.size());
  std::uint64_t thousandths = 0;
  if (kind == schema::Kind::factor && suffix.starts_with('.') && suffix.size() >= 2 &&
      suffix.size() <= 4 && suffix.find_first_not_of("0123456789", 1) == std::string::npos) {
    suffix.resize(4, '0');
    thousandths = std::stoull(suffix.substr(1));
    suffix.clear();
  }
  for (const QuantityUnit& unit : kQuantityUnits) {
    if (unit.kind != kind || unit.suffix != suffix) continue;
    if (whole >= std::numeric_limits<std::uint64_t>::max() / unit.scale) return std::nullopt;
    return whole * unit.scale + thousandths;
  }
  return std::nullopt;
}

std::string format_quantity(std::uint64_t value, schema::Kind kind) {
  if (kind == schema::Kind::factor) return fmt::format("{}.{:03}", value / 1000, value % 1000);
  std::string text;
  for (const QuantityUnit& unit : kQuantityUnits) {
    if (unit.kind != kind || value % unit.scale != 0 || (value == 0 && unit.scale > 1)) continue;
    text = fmt::format("{}{}", value / unit.scale, unit.suffix);
  }
  return text;
}

}  // namespace clusterd
