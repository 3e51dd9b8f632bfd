// The addresses of running guests and the results of their checks. They are never logged or stored,
// and only the reports use them (docs/design/health.md#unlogged-results).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"

namespace clusterd {

inline constexpr std::size_t kMaxGuestAddresses = 16;
inline constexpr std::size_t kCheckDetailLimit = 200;  // bytes

// `unknown`: the check has no current result.
enum class CheckStatus : std::uint8_t { unknown, passing, failing };
constexpr CheckStatus enum_last(CheckStatus) {
  return CheckStatus::failing;
}

struct GuestDetails {
  struct Check {
    CheckStatus status = CheckStatus::unknown;
    std::string detail;  // why it fails or was not run

    CLUSTERD_FIELDS(s.status, s.detail);
    friend bool operator==(const Check&, const Check&) = default;
  };
  Generation generation;                // of the VM; the details are void in any other
  std::vector<std::string> addresses;   // see canonical_addresses()
  std::map<std::string, Check> checks;  // those with a result, named as in GuestChecked
  // The result of the default check: healthy, agent_silent, or none if there is no such result.
  Health default_health = Health::none;

  CLUSTERD_FIELDS(s.generation, s.addresses, s.checks, s.default_health);
  friend bool operator==(const GuestDetails&, const GuestDetails&) = default;
};

// Message, not logged: the sender's guests whose details have changed. Empty details remove one.
struct ShareGuests {
  bool complete = false;  // replaces all earlier messages of the node
  std::map<VmId, GuestDetails> guests;

  CLUSTERD_FIELDS(s.complete, s.guests);
};

// The sum of the messages of one daemon.
struct NodeGuests {
  Incarnation incarnation;
  std::map<VmId, GuestDetails> guests;

  CLUSTERD_FIELDS(s.incarnation, s.guests);
};

using SharedGuests = std::map<NodeId, std::shared_ptr<const NodeGuests>>;  // none is null

}  // namespace clusterd
