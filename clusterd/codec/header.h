// The header of every encoded value: four letters that identify its kind, and the feature level
// that a daemon needs to read it. Internal to the codec.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/codec/wire.h"
#include "clusterd/model/limits.h"
#include "clusterd/model/serialization.h"

namespace clusterd::codec_detail {

inline constexpr std::string_view kMessageMagic = "CLDM";
inline constexpr std::string_view kFragmentMagic = "CLDF";
inline constexpr std::string_view kSnapshotMagic = "CLDS";
inline constexpr std::string_view kSiteMagic = "CLDP";
inline constexpr std::string_view kToRelayMagic = "CLDR";
inline constexpr std::string_view kToSatelliteMagic = "CLDT";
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

// Returns the header and the encoding of `value`, at the lowest level that loses nothing.
template <class T>
std::string encode_as(std::string_view magic, const T& value) {
  for (std::uint32_t level = 1;; ++level) {
    StringSink bytes;
    write_header(bytes, magic, level);
    LevelSink sink(bytes, level);
    write(sink, value);
    if (sink.lossless()) return std::move(bytes).take();
  }
}

// Decodes the output of encode_as() into `value`, or returns the fault. Accepts any input, and no
// level above `known`.
template <class T>
std::optional<WireError> read_as(std::string_view magic, std::string_view bytes,
                                 std::uint32_t known, T& value) {
  if (bytes.size() < kHeaderSize) return WireError{WireFault::too_short, ""};
  if (bytes.size() > limits::kMessage) return WireError{WireFault::too_long, ""};
  if (bytes.substr(0, magic.size()) != magic) return WireError{WireFault::bad_magic, ""};
  const std::uint32_t level = header_level(bytes);
  if (level == 0) return WireError{WireFault::malformed, "level 0"};
  if (level > known) return WireError{WireFault::version, std::to_string(level)};
  Reader reader(bytes.substr(kHeaderSize), level);
  reader.read(value);
  if (!reader.complete()) return WireError{WireFault::malformed, ""};
  // Accept only the canonical encoding, which uses the lowest possible level.
  if (level > 1 && header_level(encode_as(magic, value)) != level) {
    return WireError{WireFault::malformed, "wrong feature level"};
  }
  return std::nullopt;
}

}  // namespace clusterd::codec_detail
