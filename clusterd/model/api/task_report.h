// A task as the status, the API and `clusterctl task` show it.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/task.h"

namespace clusterd {

struct TaskReport {
  Task task;
  std::string node;              // the name of TaskStatus::node; empty if there is none
  bool counts_vms = false;       // the progress is in VMs, and not in bytes
  std::optional<Notice> detail;  // what an open task does or waits for
};

}  // namespace clusterd
