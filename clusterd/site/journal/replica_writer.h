// ReplicaWriter creates the replica disks of a VM, and carries out the steps of rules/disk_steps.h
// on them. Every call blocks, and fails on an error of the storage or if the job is cancelled.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/site/journal/replica_disks.h"
#include "clusterd/site/journal/replica_job.h"
#include "clusterd/site/journal/rules/disk_steps.h"

namespace clusterd::site {

enum class GoalOutcome : std::uint8_t {
  reached,
  damaged,    // a delta was damaged, and the points that need it have been removed
  oversized,  // there is no room for the undo deltas, so no delta was applied
};

class ReplicaWriter {
 public:
  // `job` must outlive the object. A step that needs a disk other than `disks` fails.
  ReplicaWriter(const ReplicaJob& job, ReplicaDisks disks) : job_(job), disks_(std::move(disks)) {}

  [[nodiscard]] const ReplicaDisks& disks() const { return disks_; }

  // Creates a disk whose content is not needed. Deltas zero it before they write to it.
  [[nodiscard]] Status provide(const std::string& id, ReplicaDisk disk, std::uint64_t size);
  // Makes sure that a delta with these disks can be applied later.
  [[nodiscard]] Status admit(const Admission& delta);
  [[nodiscard]] Result<GoalOutcome> reach(const DiskGoal& goal);
  // Returns the hashes at the point `number`, or nullopt after it has removed a damaged delta.
  [[nodiscard]] Result<std::optional<HashPage>> hash(std::uint64_t number,
                                                     const QueryHashes& query);

 private:
  [[nodiscard]] Result<ReplicaDisks> disks_of(const DiskSizes& sizes) const;
  [[nodiscard]] Result<GoalOutcome> take(const DiskStep& step, const DiskGoal& goal);
  [[nodiscard]] Result<GoalOutcome> verify(std::uint64_t number);
  [[nodiscard]] Result<GoalOutcome> record_undo(const DiskStep& step, std::uint64_t limit);
  [[nodiscard]] Status write(const DiskStep& step, const DeltaRange& range);
  [[nodiscard]] Status save_base(const DiskStep& step);

  const ReplicaJob& job_;
  ReplicaDisks disks_;
  std::optional<std::uint64_t> verified_;  // the deltas on the way to this point are sound
};

}  // namespace clusterd::site
