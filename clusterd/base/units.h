// Formats sizes and durations for people. Configuration files need exact values and do not use it.
#pragma once

#include <cstdint>
#include <string>

#include "clusterd/base/time.h"

namespace clusterd {

// Returns the size in the largest binary unit that fits, with at most two decimals: "512 MiB",
// "1.5 GiB". Cannot fail.
[[nodiscard]] std::string format_size(std::uint64_t bytes);

// Returns "0.68 s" or "41.1 s" below two minutes, then "5 min 30 s", "2 h 5 min" and "3 d 4 h".
// Trailing zeros are omitted. A negative duration has a leading minus sign. Cannot fail.
[[nodiscard]] std::string format_duration(Duration span);

}  // namespace clusterd
