// The YAML syntax of numbers with a unit. Unlike base/units.h, these conversions are exact.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/model/config/keys.h"

namespace clusterd {

// Parses a count, duration, size, factor or percentage and returns it in the stored unit of `kind`.
// Examples are "1h30m", "7d", "4G" and "1.5 GiB". Only zero needs no unit. Returns nullopt for
// invalid syntax, on overflow, and for a fraction of the stored unit.
[[nodiscard]] std::optional<std::uint64_t> parse_quantity(const std::string& text,
                                                          schema::Kind kind);

// The inverse of parse_quantity(). Uses the largest unit up to hours that divides the value.
[[nodiscard]] std::string format_quantity(std::uint64_t value, schema::Kind kind);

// Returns a regular expression (ECMA-262) that matches all that parse_quantity() accepts for
// `kind`. It does not check the precision, or the order of the parts of a duration.
[[nodiscard]] std::string quantity_pattern(schema::Kind kind);

}  // namespace clusterd
