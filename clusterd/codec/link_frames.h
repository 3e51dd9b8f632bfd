// The frames on the link between a satellite and its relay (R40). They have the header of all
// encoded values, so they grow by feature levels as messages do.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/codec/wire.h"

namespace clusterd::link {

// The first frame of a satellite, and its reply to a Challenge.
struct Greeting {
  ClusterId cluster;  // nil without a state
  Position position;
  AttachSatellite attach;

  CLUSTERD_FIELDS(s.cluster, s.position, s.attach);
};

// A satellite sends this at intervals. The relay replies with RelayProgress or Waiting.
struct Poll {
  std::uint64_t received = 0;  // the frames of this link that the satellite has processed
  Instant sent_at;

  CLUSTERD_FIELDS(s.received, s.sent_at);
};

// The result of encode() for a message of the satellite. The relay multicasts it, and returns it
// after its delivery if it is no log entry.
struct OwnMessage {
  std::string bytes;

  CLUSTERD_FIELDS(s.bytes);
};

// The Greeting did not name the satellite's latest attachment, which is this one.
struct Challenge {
  AttachmentId latest;

  CLUSTERD_FIELDS(s.latest);
};

// The last frame of a link.
struct Refusal {
  Notice reason;

  CLUSTERD_FIELDS(s.reason);
};

enum class WaitingFor : std::uint8_t {
  voters,
  admission,  // the satellite is attached, but is not going to receive the state
  state,      // the next frame is a State, which may take kStateTimeout to arrive
};
constexpr WaitingFor enum_last(WaitingFor) {
  return WaitingFor::state;
}
inline constexpr Duration kStateTimeout{60000};

// The relay runs, but has no progress to report.
struct Waiting {
  WaitingFor cause = WaitingFor::voters;

  CLUSTERD_FIELDS(s.cause);
};

// The result of encode_state(). The following records continue it.
struct State {
  std::string bytes;

  CLUSTERD_FIELDS(s.bytes);
};

// The result of encode_record() for the next log entry.
struct LogRecord {
  std::string bytes;

  CLUSTERD_FIELDS(s.bytes);
};

// The index of an alternative is its tag, so append new types at the end.
using ToRelay = std::variant<Greeting, Poll, OwnMessage>;
using ToSatellite = std::variant<Challenge, Refusal, Waiting, State, LogRecord, OwnMessage,
                                 RelayProgress, NotifyFenced>;

[[nodiscard]] std::string encode_to_relay(const ToRelay& frame);
[[nodiscard]] std::string encode_to_satellite(const ToSatellite& frame);
// Both decode and validate untrusted bytes, except for the `bytes` of a frame, which have decoders
// of their own. `known` is the highest feature level to accept.
[[nodiscard]] std::variant<ToRelay, WireError> decode_to_relay(std::string_view bytes,
                                                               std::uint32_t known = kFeatureLevel);
[[nodiscard]] std::variant<ToSatellite, WireError> decode_to_satellite(
    std::string_view bytes, std::uint32_t known = kFeatureLevel);

}  // namespace clusterd::link
