// A task as the status, the API and `clusterctl task` show it.
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/model/task.h"

namespace clusterd {

struct TaskReport {
  Task task;
  std::string node;              // the name of TaskStatus::node; empty if there is none
  bool counts_vms = false;       // the progress is in VMs, and not in bytes
  std::optional<Notice> detail;  // what an open task does or waits for
  CLUSTERD_FIELDS(s.task, s.node, s.counts_vms, s.detail);
};

struct TaskListReport {
  std::vector<TaskReport> tasks;
  bool synced = false;  // false if the reporting node's replica may be outdated
  CLUSTERD_FIELDS(s.tasks, s.synced);
};

}  // namespace clusterd
