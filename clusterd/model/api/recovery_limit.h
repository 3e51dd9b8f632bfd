// The conditions that limit how many node failures the cluster recovers
// (docs/design/placement.md#the-reported-reserve).
#pragma once

#include <cstdint>
#include <string_view>

namespace clusterd {

enum class LimitCause : std::uint8_t {
  no_placement,         // a guaranteed VM fits on no surviving node, or the search was undecided
  too_few_votes,        // Corosync loses quorum on a surviving node
  too_few_daemons,      // Corosync keeps quorum, but too few daemons are synced to start VMs (R8)
  untrusted_state,      // an operator has not accepted the state yet (R10)
  watchdog_lease,       // the survivors are too few to renew their leases, and reset (R20)
  no_fence_method,      // no fence device or watchdog can confirm that the node is dead
  watchdog_majority,    // the survivors are too few to confirm a watchdog reset (R20)
  min_healthy,          // fencing.min_healthy blocks the fence (S6)
  max_fences_per_hour,  // fencing.max_per_hour blocks the fence (S6)
  disarmed,             // automatic action is suspended (R28)
  search_limit,         // there were too many sets of nodes to evaluate
  silent_satellites,    // so many satellites are silent that no node is fenced (R41)
  no_heartbeat,         // a VM would stay on a node that has lost its storage (R38)
};
constexpr LimitCause enum_last(LimitCause) {
  return LimitCause::no_heartbeat;
}

// The stable names of a cause in JSON and metrics (docs/reference/api.md).
struct LimitNames {
  std::string_view code;   // capacity, quorum, fencing, disarmed or unknown
  std::string_view cause;  // more specific, such as too_few_votes
};

[[nodiscard]] constexpr LimitNames names_of(LimitCause cause) {
  switch (cause) {
    case LimitCause::no_placement:
      return {"capacity", "no_placement"};
    case LimitCause::too_few_votes:
      return {"quorum", "too_few_votes"};
    case LimitCause::too_few_daemons:
      return {"quorum", "too_few_daemons"};
    case LimitCause::untrusted_state:
      return {"quorum", "untrusted_state"};
    case LimitCause::watchdog_lease:
      return {"quorum", "watchdog_lease"};
    case LimitCause::no_fence_method:
      return {"fencing", "no_fence_method"};
    case LimitCause::watchdog_majority:
      return {"fencing", "watchdog_majority"};
    case LimitCause::min_healthy:
      return {"fencing", "min_healthy"};
    case LimitCause::max_fences_per_hour:
      return {"fencing", "fences_per_hour"};
    case LimitCause::silent_satellites:
      return {"fencing", "silent_satellites"};
    case LimitCause::no_heartbeat:
      return {"fencing", "no_heartbeat"};
    case LimitCause::disarmed:
      return {"disarmed", "disarmed"};
    case LimitCause::search_limit:
      return {"unknown", "search_limit"};
  }
  return {};
}

}  // namespace clusterd
