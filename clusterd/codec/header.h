// The header of every encoded value: four letters that identify its kind, and the feature level
// that a daemon needs to read it. Internal to the codec.
#pragma once

#include <cstdint>
#include <string_view>

#include "clusterd/model/serialization.h"

namespace clusterd::codec_detail {

inline constexpr std::string_view kMessageMagic = "CLDM";
inline constexpr std::string_view kFragmentMagic = "CLDF";
inline constexpr std::string_view kSnapshotMagic = "CLDS";
inline constexpr std::size_t kHeaderSize = 6;

inline void write_header(StringSink& sink, std::string_view magic, std::uint32_t level) {
  sink.bytes(magic.data(), magic.size());
  write(sink, static_cast<std::uint16_t>(level));
}

// Precondition: at least kHeaderSize bytes.
inline std::uint16_t header_level(std::string_view bytes) {
  std::uint16_t level = 0;
  Reader(bytes.substr(4, 2)).read(level);
  return level;
}

}  // namespace clusterd::codec_detail
