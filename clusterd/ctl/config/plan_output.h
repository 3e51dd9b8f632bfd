// Shows the plan of a configuration change as text and as JSON.
#pragma once

#include <string>
#include <vector>

#include "clusterd/config/change_plan.h"
#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns the daemon's `review` with what the plan adds to it. A command may contain a password, so
// the commands that run as root are added only with `shows_commands`.
[[nodiscard]] Json plan_json(const config::ChangePlan& plan, Json review, bool shows_commands);

// Returns the text for a result of plan_json().
[[nodiscard]] std::string format_plan(const Json& json, const config::ChangePlan& plan,
                                      const ConfigurationReview& review, bool verbose);

// Returns the result of changes_json() as `apply` prints it.
[[nodiscard]] std::string format_changes(const Json& changes);

// Returns one line for each removal.
[[nodiscard]] std::string format_removals(const std::vector<Removal>& removals);

}  // namespace clusterd::ctl
