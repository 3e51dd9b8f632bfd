// Formats the predictions that `plan`, `what-if`, `node drain` and `rebalance` print.
#pragma once

#include <string>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Formats the actions, the VMs that fit nowhere, and the N+k reserve.
[[nodiscard]] std::string format_forecast(const ForecastReport& forecast, const Options& options);

// Formats a list of planned migrations, one on each line.
[[nodiscard]] std::string format_migrations(const std::vector<MigrationReport>& migrations);

// Formats a list of violated rules as a table and a blank line. Returns "" for an empty list.
[[nodiscard]] std::string format_violations(const std::vector<ViolationReport>& violations);

// Formats the recommended migrations, or why there are none.
[[nodiscard]] std::string format_rebalance(const RebalanceReport& rebalance);

}  // namespace clusterd::ctl
