// The operations in progress, as the page of tasks and the overview list them.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/api/report.h"

namespace clusterd::web {

// Operations with the same label and cause.
struct OperationGroup {
  std::string label;
  const OperationReport* oldest = nullptr;
  std::vector<std::string> vms{};
};

// Returns the groups in the order of their labels. They point into `status`.
[[nodiscard]] std::vector<OperationGroup> group_operations(const StatusReport& status);

}  // namespace clusterd::web
