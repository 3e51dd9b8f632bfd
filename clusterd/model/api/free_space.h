// The limit below which the free space of a repository or a storage is reported as low.
#pragma once

#include <cstdint>

namespace clusterd {

// A prune needs this much to repack data, and thin disks need it to grow.
inline constexpr std::uint64_t kMinFreePercent = 10;

// Returns false if `total` is 0, which means that it is not known.
[[nodiscard]] constexpr bool is_space_low(std::uint64_t free, std::uint64_t total) {
  return free < total / 100 * kMinFreePercent;
}

}  // namespace clusterd
