// The names of the segments in a restore point. The nbdkit plugin uses this without a library.
#pragma once

#include <array>
#include <cinttypes>
#include <cstdint>
#include <cstdio>
#include <string>
#include <string_view>

namespace clusterd::mover {

inline constexpr std::uint64_t kSegmentsPerFolder = 256;

// Returns the path of a segment below the root of a snapshot, such as "disks/vda/0001/000300".
[[nodiscard]] inline std::string segment_path(std::string_view target, std::uint64_t index) {
  std::array<char, 48> numbers{};
  std::snprintf(numbers.data(), numbers.size(), "/%04" PRIu64 "/%06" PRIu64,
                index / kSegmentsPerFolder, index);
  return "disks/" + std::string(target) + numbers.data();
}

}  // namespace clusterd::mover
