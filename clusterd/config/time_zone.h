// Reads a time zone from this host's time zone database.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/config/utc_offsets.h"

namespace clusterd::config {

// Returns the offsets of a zone such as "Europe/Berlin" for the years 2020 to 2099. The result is
// never empty. Returns nullopt if the database has no such zone.
[[nodiscard]] std::optional<UtcOffsets> read_time_zone(const std::string& name);

}  // namespace clusterd::config
