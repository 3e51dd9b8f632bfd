// Whether a guest has answered since its node or its site was lost.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

// From worst to best. Only `healthy` counts as recovered. The names are stable.
enum class RecoveryState : std::uint8_t {
  down,         // it has not been active yet
  not_healthy,  // it has not answered within its boot_grace, and may still do so; never stored
  booting,
  lost_again,  // a later failover follows it
  stopped,     // it ceased to be supposed to run before it answered
  unrecorded,  // the recovery began below feature level 4
  unchecked,   // it is active, and nothing checks it
  healthy,
};
constexpr auto yaml_values(RecoveryState) {
  return schema::values_up_to<RecoveryState::healthy>("down", "not_healthy", "booting",
                                                      "lost_again", "stopped", "unrecorded",
                                                      "unchecked", "healthy");
}

struct GuestRecovery {
  RecoveryState state = RecoveryState::unrecorded;
  std::optional<ClusterTime> due{};      // the end of boot_grace after it first became active
  std::optional<ClusterTime> healthy{};  // when it first answered
  // It has a channel for a guest agent, which may have replied at the other site. It is therefore
  // awaited until `due` even if it is unchecked.
  bool may_have_agent = false;

  // Returns the state that users see, in which `due` is taken into account.
  [[nodiscard]] RecoveryState state_at(ClusterTime now) const {
    const bool is_late = due && now >= *due;
    if (state == RecoveryState::booting && is_late) return RecoveryState::not_healthy;
    if (state == RecoveryState::unchecked && may_have_agent && !is_late) {
      return RecoveryState::booting;
    }
    return state;
  }
  // Returns whether an answer is expected, however late it is.
  [[nodiscard]] bool is_open() const {
    return state == RecoveryState::down || state == RecoveryState::booting;
  }

  CLUSTERD_FIELDS(s.state, s.due, s.healthy, s.may_have_agent);
  friend bool operator==(const GuestRecovery&, const GuestRecovery&) = default;
};

// The latest recovery of a VM, in a status.
struct RecoveryReport {
  std::optional<std::uint64_t> failover{};  // nullopt: it has arrived from another site
  std::string plan{};                       // with which it has arrived; otherwise empty
  RecoveryState state = RecoveryState::unrecorded;
  // From the failure of its node, or from the start of the plan's operation.
  std::optional<Duration> healthy_after{};

  CLUSTERD_FIELDS(s.failover, s.plan, s.state, s.healthy_after);
};

}  // namespace clusterd
