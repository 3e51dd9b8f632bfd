#include "clusterd/codec/link_frames.h"

#include "clusterd/codec/header.h"
#include "clusterd/codec/validate.h"
#include "clusterd/notices/render.h"

namespace clusterd::link {
namespace {

std::optional<Notice> problem_of(const ToRelay& frame) {
  const auto* greeting = std::get_if<Greeting>(&frame);
  return greeting == nullptr ? std::nullopt : validate(greeting->attach);
}

std::optional<Notice> problem_of(const ToSatellite& frame) {
  const auto* refusal = std::get_if<Refusal>(&frame);
  return refusal == nullptr ? std::nullopt : validate(refusal->reason);
}

template <class Frame>
std::variant<Frame, WireError> decode_frame(std::string_view magic, std::string_view bytes,
                                            std::uint32_t known) {
  Frame frame;
  if (auto error = codec_detail::read_as(magic, bytes, known, frame)) return std::move(*error);
  if (const auto problem = problem_of(frame)) return WireError{WireFault::invalid, render(problem)};
  return frame;
}

}  // namespace

std::string encode_to_relay(const ToRelay& frame) {
  return codec_detail::encode_as(codec_detail::kToRelayMagic, frame);
}

std::string encode_to_satellite(const ToSatellite& frame) {
  return codec_detail::encode_as(codec_detail::kToSatelliteMagic, frame);
}

std::variant<ToRelay, WireError> decode_to_relay(std::string_view bytes, std::uint32_t known) {
  return decode_frame<ToRelay>(codec_detail::kToRelayMagic, bytes, known);
}

std::variant<ToSatellite, WireError> decode_to_satellite(std::string_view bytes,
                                                         std::uint32_t known) {
  return decode_frame<ToSatellite>(codec_detail::kToSatelliteMagic, bytes, known);
}

}  // namespace clusterd::link
