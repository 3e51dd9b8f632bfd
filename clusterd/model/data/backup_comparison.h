// The rule by which an incremental backup compares a share of the supposedly unchanged segments
// with its disks (D5). The mover and the simulator share it.
//
// Each segment is due at one fixed moment in every rotation. A backup compares the segments whose
// moments have passed since its parent, so a late or failed backup leaves no gap.
#pragma once

#include <cstdint>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"

namespace clusterd {

struct ComparisonSchedule {
  Duration rotation{0};  // 0: nothing is compared
  ClusterTime previous;  // when the last backup began whose result the cluster has recorded
  // The parent of that backup, if it has found no difference from it. The backups of a stopped VM
  // all have the same parent, and would otherwise repeat each other's comparisons.
  std::string previous_parent;

  CLUSTERD_FIELDS(s.rotation, s.previous, s.previous_parent);
};

// Data that had changed although no dirty bitmap had recorded a write.
struct DiskDifference {
  std::string disk;          // the target of the first disk that differs
  std::uint64_t offset = 0;  // of the first segment that differs in that disk, in bytes
  std::uint64_t bytes = 0;   // the length of all segments that differ, in all disks

  CLUSTERD_FIELDS(s.disk, s.offset, s.bytes);
  friend bool operator==(const DiskDifference&, const DiskDifference&) = default;
};

// The parent of an incremental backup.
struct ComparedPoint {
  std::string id;
  ClusterTime time;  // when its backup began
  bool had_difference = false;
};

// Returns whether a backup that begins at `now` compares the segment with this number. After a
// difference, and if the time has gone back, that is true for all segments.
[[nodiscard]] bool is_comparison_due(const ComparisonSchedule& schedule,
                                     const ComparedPoint& parent, ClusterTime now,
                                     std::uint64_t segment);

// Returns whether the parent has found a difference that the cluster has not recorded, because its
// daemon has ended first. The new backup must then report it.
[[nodiscard]] bool has_unreported_difference(const ComparisonSchedule& schedule,
                                             const ComparedPoint& parent);

}  // namespace clusterd
