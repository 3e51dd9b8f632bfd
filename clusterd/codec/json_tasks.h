// The JSON form of tasks (docs/reference/api.md).
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "clusterd/model/api/task_report.h"

namespace clusterd {

// Returns an array with one object for each task.
[[nodiscard]] nlohmann::ordered_json tasks_json(const std::vector<TaskReport>& tasks);

}  // namespace clusterd
