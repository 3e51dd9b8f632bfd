// ProbeResult: the result of one run of a check, before stalls of this node are taken into account.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "clusterd/base/text.h"
#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::probes {

using libvirt::AgentFailure;
using libvirt::AgentReply;
using libvirt::GuestAgent;

inline constexpr std::size_t kMaxDetailBytes = 200;

struct ProbeResult {
  // timed_out, unresponsive and busy count only if the prober's thread did not stall.
  enum class Kind : std::uint8_t {
    passed,
    failed,
    timed_out,
    unresponsive,  // the guest agent did not reply
    busy,          // like unresponsive, but the guest has disk or network activity
    inconclusive,  // reveals nothing about the guest, and is not reported
    unknown,       // the node cannot run the check, or declines to; reported with its detail
  };

  Kind kind = Kind::inconclusive;
  std::string detail;
  bool lacks_agent = false;  // see GuestChecked
};

// Returns one line of valid UTF-8 without control characters, of at most kMaxDetailBytes.
[[nodiscard]] inline std::string sanitize_detail(std::string_view text) {
  return sanitize_line(text, kMaxDetailBytes);
}

// Converts an agent failure to a result. A non-empty `doing` becomes the prefix of the detail.
[[nodiscard]] inline ProbeResult result_of(const AgentFailure& failure, const std::string& doing) {
  const std::string detail = doing.empty() ? failure.detail : doing + ": " + failure.detail;
  switch (failure.kind) {
    case AgentFailure::Kind::unresponsive:
      return {ProbeResult::Kind::unresponsive, detail, true};
    case AgentFailure::Kind::rejected:
      return {ProbeResult::Kind::failed, detail};
    case AgentFailure::Kind::frozen:
    case AgentFailure::Kind::not_sent:
      break;
  }
  return {ProbeResult::Kind::inconclusive, detail};
}

}  // namespace clusterd::probes
