// Translates a point that the mover has listed into its report.
#pragma once

#include <string>

#include "clusterd/model/api/point_report.h"
#include "resource-agents/backup/protocol/protocol.h"

namespace clusterd::mover {

// Returns the report of a point in the repository with this name or location. Cannot fail.
[[nodiscard]] inline RestorePointReport report_point(const std::string& repository,
                                                     const Point& point) {
  return {.repository = repository,
          .id = point.id,
          .vm = point.vm_name,
          .uuid = point.vm,
          .name = point.name,
          .time = ClusterTime{point.time_ms},
          .consistency = point.consistency,
          .size = point.size,
          .disks = point.disks,
          .bytes_read = point.bytes_read,
          .bytes_added = point.bytes_added,
          .snapshot = point.snapshot};
}

}  // namespace clusterd::mover
