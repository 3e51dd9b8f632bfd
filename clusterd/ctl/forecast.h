// Formats the predictions that `plan`, `what-if`, `node drain` and `rebalance` print.
#pragma once

#include <string>

#include "clusterd/ctl/session.h"

namespace clusterd::ctl {

// Formats the JSON of a ForecastReport: the actions, the VMs that fit nowhere, and the N+k reserve.
[[nodiscard]] std::string format_forecast(const Json& forecast, bool colour);

// Formats the JSON of a RebalanceReport.
[[nodiscard]] std::string format_rebalance(const Json& rebalance);

}  // namespace clusterd::ctl
