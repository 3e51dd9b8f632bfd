// The frames on the link between a satellite and its relay, in both directions.
// runs: 20000
#include "clusterd/codec/link_frames.h"

#include "clusterd/base/assert.h"
#include "clusterd/codec/validate.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/notice_checks.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

namespace {

// The relay multicasts the request in a greeting, so every voter must accept that as a message.
void check_to_relay(std::string_view bytes) {
  const auto decoded = link::decode_to_relay(bytes);
  if (const auto* error = std::get_if<WireError>(&decoded))
    return fuzz::check_text(error->message());
  const auto& frame = std::get<link::ToRelay>(decoded);
  CLUSTERD_ASSERT(link::encode_to_relay(frame) == bytes);
  const auto* greeting = std::get_if<link::Greeting>(&frame);
  if (greeting == nullptr) return;
  CLUSTERD_ASSERT(!validate(Message{Epoch(1), Incarnation(1), {}, greeting->attach}));
}

void check_to_satellite(std::string_view bytes) {
  const auto decoded = link::decode_to_satellite(bytes);
  if (const auto* error = std::get_if<WireError>(&decoded))
    return fuzz::check_text(error->message());
  const auto& frame = std::get<link::ToSatellite>(decoded);
  CLUSTERD_ASSERT(link::encode_to_satellite(frame) == bytes);
  fuzz::check_notices(frame);
}

}  // namespace

void fuzz_one(std::string_view input) {
  check_to_relay(input);
  check_to_satellite(input);
}
