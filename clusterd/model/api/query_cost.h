// Quick queries have their own threads, so that they never wait for a slow one.
#pragma once

#include <variant>

#include "clusterd/model/api/control.h"

namespace clusterd {

// Returns whether the cost of a query hardly depends on the number of VMs, and it reads no file.
[[nodiscard]] inline bool is_quick_query(const ControlRequest& request) {
  if (const auto* vms = std::get_if<GetVms>(&request)) {
    return !vms->name.empty() && vms->selector.empty();
  }
  if (const auto* snapshots = std::get_if<GetSnapshots>(&request)) return !snapshots->vm.empty();
  return std::holds_alternative<GetTasks>(request) || std::holds_alternative<ExportDomain>(request);
}

}  // namespace clusterd
