// The log entry with the census of a node whose daemon is down (R22).
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Records the census. Rejects it unless its sender is synced, and it was requested during the
// present wait for the node's daemon and after the recorded one.
[[nodiscard]] std::optional<Notice> on(ApplyContext& entry, const ReportCensus& body);

}  // namespace clusterd
