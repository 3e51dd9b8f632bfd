// The parts that the subcommands of `clusterctl site` share.
#pragma once

#include <string>
#include <variant>

#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command site_status_command();
[[nodiscard]] Command site_points_command();
[[nodiscard]] Command site_check_command();
[[nodiscard]] Commands site_test_commands();     // test, end-test
[[nodiscard]] Commands site_pairing_commands();  // pair, join, unpair

// Returns the required positional argument PLAN. `target` must have static storage duration.
[[nodiscard]] Argument plan_argument(std::string& target);

// Returns the plan from the status, or the reply that explains why there is none.
[[nodiscard]] std::variant<RecoveryPlanReport, ControlReply> fetch_plan(const Options& options,
                                                                        const std::string& plan);

// Sends a request that waits for an operation of a plan, and returns the final reply. Meanwhile it
// prints each new progress notice to standard error, or each progress reply with --json. The
// timeout counts from the latest reply.
[[nodiscard]] ControlReply follow_site_operation(const Options& options,
                                                 const ControlRequest& request);

}  // namespace clusterd::ctl
