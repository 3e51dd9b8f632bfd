// A guest can suspend and wake itself every second. Recording each cycle would displace the rest of
// the history and fill the queue of notifications.
#pragma once

#include "clusterd/model/state.h"

namespace clusterd {

// The history has at most this many pause and resume cycles of one VM in an hour.
inline constexpr std::size_t kRecordedPausesPerHour = 10;

// Returns true if the change of `vm` from `before` to `after` is a pause or a resume that is not
// to be recorded, because the VM has reached kRecordedPausesPerHour. A pause after an I/O error is
// always recorded. Reads a bounded number of history events. Cannot fail.
[[nodiscard]] bool is_repeated_pause(const ClusterState& state, VmId vm, DomainState before,
                                     DomainState after);

}  // namespace clusterd
