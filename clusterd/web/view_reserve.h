// The views of the failover reserve and of violated placement rules.
#pragma once

#include <optional>

#include "clusterd/model/api/report.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// Returns the variables of reserve_view() that the overview shows, or null without a reserve.
[[nodiscard]] Json reserve_glance(const std::optional<ReserveReport>& reserve);

}  // namespace clusterd::web
