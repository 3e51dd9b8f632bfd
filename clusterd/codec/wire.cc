#include "clusterd/codec/wire.h"

#include "clusterd/codec/header.h"
#include "clusterd/codec/validate.h"
#include "clusterd/notices/render.h"

namespace clusterd {
namespace {

using namespace codec_detail;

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
