// Encodes and decodes messages (protocol R29). The same bytes are sent over Corosync and stored in
// the log. Every member rejects the same malformed or invalid messages.
//
// A message is encoded at the lowest feature level that can represent it. A daemon that is too old
// to join can therefore still see the members, renew its watchdog lease, and learn that it was
// fenced.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/model/message.h"

namespace clusterd {

enum class WireFault : std::uint8_t {
  too_short,
  too_long,
  bad_magic,
  version,    // the feature level is too high for this daemon
  malformed,  // does not decode, or has trailing bytes
  invalid,    // decodes, but fails validate()
};
constexpr WireFault enum_last(WireFault) {
  return WireFault::invalid;
}
[[nodiscard]] std::string_view name_of(WireFault fault);

struct WireError {
  WireFault fault = WireFault::malformed;
  std::string detail;

  [[nodiscard]] std::string message() const;
};

// Omits the fields that `used`, the cluster's feature level, does not support. Cannot fail.
[[nodiscard]] std::string encode(const Message& message, std::uint32_t used = kFeatureLevel);
// Decodes and validates untrusted bytes. `known` is the highest feature level to accept.
[[nodiscard]] std::variant<Message, WireError> decode(std::string_view bytes,
                                                      std::uint32_t known = kFeatureLevel);

// A piece of a message that is larger than Group::kMaxMessage. The pieces of one message arrive in
// order from one sender, but other messages may be delivered between them.
struct Fragment {
  Incarnation incarnation;   // the sending daemon
  std::uint64_t value = 0;   // numbers the fragmented messages of this daemon
  std::uint32_t number = 0;  // 0 .. total-1
  std::uint32_t total = 0;
  std::string bytes;  // a piece of an encoded Message

  CLUSTERD_FIELDS(s.incarnation, s.value, s.number, s.total, s.bytes);
};

// The encoded size of a fragment, without the content of `bytes`.
inline constexpr std::size_t kFragmentOverhead = 6 + 8 + 8 + 4 + 4 + 4;

[[nodiscard]] std::string encode(const Fragment& fragment);
// Checks only the magic number; decode_fragment() checks the rest.
[[nodiscard]] bool is_fragment(std::string_view bytes);
[[nodiscard]] std::variant<Fragment, WireError> decode_fragment(std::string_view bytes);

}  // namespace clusterd
