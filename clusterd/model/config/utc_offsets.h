// A time zone as data. The loader reads it from the time zone database, so that all nodes compute
// the same local times even if their databases differ.
#pragma once

#include <cstdint>
#include <iterator>
#include <map>

#include "clusterd/base/time.h"

namespace clusterd {

// Maps a time, in seconds since 1970, to the offset from UTC, in seconds, that applies from then
// on. An empty map is UTC.
using UtcOffsets = std::map<std::uint32_t, std::int32_t>;

// Returns local time minus UTC at the time `utc`. The first offset also applies before its time.
[[nodiscard]] inline Duration utc_offset_at(const UtcOffsets& zone, ClusterTime utc) {
  if (zone.empty()) return Duration(0);
  const std::int64_t seconds = utc.ms < 0 ? 0 : utc.ms / 1000;
  const auto next =
      seconds > UINT32_MAX ? zone.end() : zone.upper_bound(static_cast<std::uint32_t>(seconds));
  return std::chrono::seconds((next == zone.begin() ? next : std::prev(next))->second);
}

}  // namespace clusterd
