// The status as every client and the metrics receive it.
#pragma once

#include <optional>

#include "clusterd/engine/admin/status/current_status.h"

namespace clusterd {

// Returns report_current_status(), with the alarms of each acknowledged problem moved from `alarms`
// to `acknowledged`. `now` is the cluster time. Cannot fail.
[[nodiscard]] StatusReport reported_status(const ClusterState& state, const LocalView& local,
                                           ClusterTime now, const std::optional<Reserve>& reserve);

}  // namespace clusterd
