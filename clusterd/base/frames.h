// Frames are consecutive records, each with a length and a checksum. The stored log and recordings
// consist of them.
//
// The checksum is a chain: it covers the previous checksum, the length and the payload. A frame is
// therefore valid only at the position, and in the file, where it was written.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/digest.h"

namespace clusterd {

// The end of a sequence of frames. The next frame starts at `offset` and continues `chain`.
struct FrameEnd {
  std::uint64_t offset = 0;
  Digest chain;
};

inline constexpr std::size_t kFrameHeader = 12;
inline constexpr std::size_t kMaxFrame = 256 * 1024 * 1024;  // bytes of one payload

// Appends one frame to `out` and advances `end`. The payload must not exceed kMaxFrame.
void append_frame(std::string& out, FrameEnd& end, std::string_view payload);

// Returns the payload of the frame that starts at `end`, and advances `end`. Returns nullopt and
// leaves `end` unchanged if the frame is incomplete or corrupt. end.offset must be within `bytes`.
[[nodiscard]] std::optional<std::string_view> next_frame(std::string_view bytes, FrameEnd& end);

}  // namespace clusterd
