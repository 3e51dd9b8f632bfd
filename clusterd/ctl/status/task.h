// Follows a task of the cluster.
#pragma once

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Shows the progress of the task until it ends, prints its result, and returns the exit code. Fails
// if the task is unknown, or if no synced daemon replies for options.timeout.
[[nodiscard]] int wait_for_task(const Options& options, const TaskId& id);

}  // namespace clusterd::ctl
