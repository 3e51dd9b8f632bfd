// The part of the status that describes a fault-tolerant VM. docs/reference/states.md explains the
// names.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/config/keys.h"

namespace clusterd {

enum class FaultToleranceState : std::uint8_t {
  inactive,       // the VM does not run
  unprotected,    // a failure of its node would restart it
  synchronizing,  // the same, and a secondary is being prepared
  protected_,
  taking_over,
};
constexpr auto yaml_values(FaultToleranceState) {
  return schema::values_up_to<FaultToleranceState::taking_over>(
      "inactive", "unprotected", "synchronizing", "protected", "taking_over");
}

struct FaultToleranceReport {
  FaultToleranceState state = FaultToleranceState::inactive;
  std::string secondary{};  // its node; empty if there is none
  std::optional<Notice> reason{};
  // These two are set only while the VM is protected.
  std::optional<std::uint32_t> checkpoints_per_minute{};
  std::optional<std::uint32_t> paused_percent{};
  CLUSTERD_FIELDS(s.state, s.secondary, s.reason, s.checkpoints_per_minute, s.paused_percent);
};

}  // namespace clusterd
