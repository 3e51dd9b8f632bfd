// How long a job waits for the guest agent to freeze and to thaw its guest (D3).
#pragma once

#include <chrono>

#include "clusterd/base/time.h"

namespace clusterd {

// Windows first prepares its VSS writers, and then allows them a minute. Linux first runs the
// guest's hooks, and writes its cache to the disks.
inline constexpr Duration kGuestFreezeTimeout = std::chrono::minutes(5);

// The guest writes again at once, but its agent replies only after the writers or hooks have ended.
inline constexpr Duration kGuestThawTimeout = std::chrono::minutes(3);

}  // namespace clusterd
