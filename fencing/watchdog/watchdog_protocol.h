// The protocol between the daemon and clusterd-watchdog: one struct per packet, on a local socket
// that only root can use.
//
// The server keeps running through a package upgrade while it feeds the watchdog. If the new daemon
// could not talk to it, the node would be reset. Existing fields must therefore never change.
// Append new fields, and let zero (the value when an older program omits them) select the previous
// behaviour.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>
#include <type_traits>

namespace clusterd::watchdog {

inline constexpr const char* kWatchdogSocket = "/run/clusterd/watchdog";
inline constexpr const char* kResetReason = "/var/lib/clusterd/last-reset";
// Ends the reason in that file if the hardware was overdue.
inline constexpr const char* kMissedReset =
    "; the hardware did not fire, so it was reset in software";

template <std::size_t N>
using FixedText = std::array<char, N>;  // zero-terminated

template <std::size_t N>
void set_text(FixedText<N>& into, const std::string& text) {
  into.fill(0);
  std::memcpy(into.data(), text.data(), std::min(text.size(), N - 1));
}
template <std::size_t N>
[[nodiscard]] std::string text_of(const FixedText<N>& text) {
  return {text.data(), strnlen(text.data(), N)};
}

// Feeds the watchdog until `until_ms`, or closes it.
struct WatchdogRequest {
  std::uint32_t version = 1;  // never changes
  std::uint32_t close = 0;
  std::uint64_t number = 0;    // ascending within one connection
  std::int64_t until_ms = 0;   // on CLOCK_BOOTTIME
  std::int64_t lease_ms = 0;   // the lease length, passed on to the next daemon
  std::int64_t timeout_s = 0;  // the hardware timeout to set when the device is opened
  FixedText<256> device{};
  FixedText<64> boot{};  // the boot id, stored with the cause of a reset
  // If not 0, the request only postpones the deadline of a watchdog that the daemon has
  // armed, and all fields but `until_ms` are ignored. clusterd-heartbeat sends such requests.
  std::uint64_t extend_only = 0;
  // Only in the request that a server saves for the next one: the timeout that the hardware has
  // reported, and the last feed on CLOCK_MONOTONIC.
  std::int64_t device_timeout_s = 0;
  std::int64_t fed_ms = 0;
};

// The server's status, sent to each new connection and after every change.
struct WatchdogReply {
  std::uint32_t version = 1;  // never changes
  std::uint32_t open = 0;
  std::uint64_t number = 0;  // the last request of this connection that was processed
  std::int64_t until_ms = 0;
  std::int64_t lease_ms = 0;
  std::int64_t timeout_s = 0;  // as reported by the hardware
  FixedText<64> identity{};
  FixedText<256> unsafe{};
  FixedText<256> problem{};
};

// The packet sizes of the first version.
inline constexpr std::size_t kMinRequestSize =
    offsetof(WatchdogRequest, boot) + sizeof(WatchdogRequest::boot);
inline constexpr std::size_t kMinReplySize =
    offsetof(WatchdogReply, problem) + sizeof(WatchdogReply::problem);

static_assert(std::is_trivially_copyable_v<WatchdogRequest>);
static_assert(std::is_trivially_copyable_v<WatchdogReply>);

}  // namespace clusterd::watchdog
