// The checker for tasks (V7), and the generated test of all pairs of tasks.
#pragma once

#include <string>

#include "tests/sim/cluster.h"

namespace clusterd::sim {

// Requires that all long work in the newest state has an open task with a deadline.
void check_tasks(SimCluster& cluster);

// Requires that no stop and no requested migration has an open task without work. Precondition: the
// cluster has been settled and idle for a while.
void check_idle_tasks(SimCluster& cluster);

// Returns the table of conflicts as Markdown, as docs/design/disks.md contains it.
[[nodiscard]] std::string conflict_table();

// Starts every operation during each phase of every kind of task, at both of two sites. Only the
// cases whose name contains `filter` run. Prints each failure, with its trace if `filter` is not
// empty, and returns the number of failures.
[[nodiscard]] int run_task_pairs(const std::string& filter);

}  // namespace clusterd::sim
