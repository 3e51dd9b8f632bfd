// Reads and writes times in the format of RFC 3339.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/time.h"

namespace clusterd {

// Parses a time such as "2026-12-17T03:12:07.250Z"; the fraction is optional, and an offset such as
// "+01:00" can replace the "Z". Returns nullopt for any other text.
[[nodiscard]] std::optional<ClusterTime> parse_time(std::string_view text);

// Returns the time in the same format, in UTC and with milliseconds. Cannot fail.
[[nodiscard]] std::string format_time(ClusterTime time);

}  // namespace clusterd
