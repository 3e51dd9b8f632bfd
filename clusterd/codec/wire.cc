#include "clusterd/codec/wire.h"

#include "clusterd/codec/header.h"
#include "clusterd/codec/validate.h"
#include "clusterd/notices/render.h"

namespace clusterd {
namespace {

using namespace codec_detail;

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

// Decodes directly into the result, to avoid moving a large message.
template <class T>
std::variant<T, WireError> decode_as(std::string_view magic, std::string_view bytes,
                                     std::uint32_t known) {
  std::variant<T, WireError> decoded;
  if (auto error = read_as(magic, bytes, known, std::get<T>(decoded))) decoded = std::move(*error);
  return decoded;
}

}  // namespace

std::string_view name_of(WireFault fault) {
  switch (fault) {
    case WireFault::too_short:
      return "too_short";
    case WireFault::too_long:
      return "too_long";
    case WireFault::bad_magic:
      return "bad_magic";
    case WireFault::version:
      return "version";
    case WireFault::malformed:
      return "malformed";
    case WireFault::invalid:
      return "invalid";
  }
  return "malformed";
}

std::string WireError::message() const {
  std::string text(name_of(fault));
  if (!detail.empty()) text += ": " + detail;
  return text;
}

std::string encode(const Message& message, std::uint32_t used) {
  std::string whole = encode_as(kMessageMagic, message);
  if (header_level(whole) <= used) return whole;
  StringSink bytes;
  LevelSink sink(bytes, used);
  write(sink, message);
  const std::string known = std::move(bytes).take();
  Message rest;
  Reader(known, used).read(rest);
  return encode_as(kMessageMagic, rest);
}

std::variant<Message, WireError> decode(std::string_view bytes, std::uint32_t known) {
  auto decoded = decode_as<Message>(kMessageMagic, bytes, known);
  if (const auto* message = std::get_if<Message>(&decoded)) {
    if (const auto problem = validate(*message)) {
      decoded = WireError{WireFault::invalid, render(problem)};
    }
  }
  return decoded;
}

std::string encode(const Fragment& fragment) {
  return encode_as(kFragmentMagic, fragment);
}

bool is_fragment(std::string_view bytes) {
  return bytes.substr(0, kFragmentMagic.size()) == kFragmentMagic;
}

std::variant<Fragment, WireError> decode_fragment(std::string_view bytes) {
  auto decoded = decode_as<Fragment>(kFragmentMagic, bytes, kFeatureLevel);
  if (const auto* fragment = std::get_if<Fragment>(&decoded)) {
    if (fragment->incarnation.value == 0 || fragment->bytes.empty() ||
        fragment->number >= fragment->total) {
      return WireError{WireFault::invalid, "a field of the fragment is out of range"};
    }
    // Every fragment has at least one byte, so `total` cannot exceed the size of a message.
    if (fragment->total > limits::kMessage) return WireError{WireFault::too_long, ""};
  }
  return decoded;
}

}  // namespace clusterd
