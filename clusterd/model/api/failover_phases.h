// When a failover reached each phase, counted from the new Corosync ring. JSON, metrics and
// benchmarks use the same names in the same order (docs/reference/api.md).
#pragma once

#include <array>
#include <optional>

#include "clusterd/model/history.h"

namespace clusterd {

struct FailoverPhase {
  const char* name = "";
  std::optional<Duration> at;  // nullopt until every node or VM of the record has reached the phase
};
using FailoverPhases = std::array<FailoverPhase, 9>;

// Returns the phases of `record`. The time of a phase does not change once it is reached.
[[nodiscard]] FailoverPhases phases_of(const FailoverRecord& record);

}  // namespace clusterd
