// Translates a point that the mover has listed into the types of the model.
#pragma once

#include <map>
#include <string>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/model/api/point_report.h"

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

// Returns the disks of a point. Its manifest decides which ones are stored, and `listed`, which
// comes from its seal, adds their ids and the other disks. Accepts a forged point.
[[nodiscard]] inline PointDisks disks_in(const Manifest& manifest, const PointDisks& listed) {
  PointDisks disks;
  std::map<std::string, DiskId> ids;
  for (const PointDisk& disk : listed) {
    if (disk.state == PointDiskState::stored) {
      ids[disk.target] = disk.id;
    } else if (disk.state == PointDiskState::missing || !manifest.find_disk(disk.target)) {
      disks.push_back(disk);
    }
  }
  for (const ManifestDisk& disk : manifest.disks) {
    disks.push_back({ids[disk.target], disk.target, disk.size});
  }
  return disks;
}

}  // namespace clusterd::mover
