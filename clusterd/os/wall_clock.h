#pragma once

#include <chrono>

#include "clusterd/base/time.h"

namespace clusterd {

// Returns the time of this host's wall clock.
[[nodiscard]] inline ClusterTime wall_now() {
  const auto since_epoch = std::chrono::system_clock::now().time_since_epoch();
  return ClusterTime{std::chrono::duration_cast<Duration>(since_epoch).count()};
}

}  // namespace clusterd
