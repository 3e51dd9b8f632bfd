// DeltaRange: consecutive deltas of a journal, on which clusterd-replicator works. Its calls block
// until the program has ended, and fail if it stalls or if the job is cancelled.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/site/delta/apply_request.h"
#include "clusterd/site/delta/replicator_result.h"
#include "clusterd/site/journal/files/delta_log.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::site {

// The Unix socket of an NBD server for each disk, by id. Other disks are skipped.
using DiskSockets = std::map<std::string, std::string>;

class DeltaRange {
 public:
  DeltaRange() = default;
  // Selects the redo or undo deltas that lead from the replica disks to the point `point`.
  DeltaRange(const DeltaLog& log, std::uint64_t point);
  DeltaRange(const DeltaLog& log, const Rewind& rewind)
      : request_{log.delta_directory(), rewind.from, rewind.deltas, {}, {}, 0, log.part_key()} {}

  [[nodiscard]] Rewind as_rewind() const { return {request_.base, request_.deltas}; }

  [[nodiscard]] bool changes_disks() const { return !request_.deltas.empty(); }
  // Returns whether the disk has another size after one of the deltas than before them.
  [[nodiscard]] bool resizes(const std::string& id) const;
  // Returns the size of the disk after the last of the deltas that has it, or 0 if none has it.
  [[nodiscard]] std::uint64_t last_size(const std::string& id) const;

  // Returns the number of the first damaged delta, or nullopt if all are sound.
  [[nodiscard]] Result<std::optional<std::uint64_t>> find_damage(
      const block::JobContext& context) const;
  // Only reads the disks, and writes the parts of the undo deltas. `files` has one for each number
  // after `applied`. Returns false if they would exceed `limit` bytes.
  [[nodiscard]] Result<bool> record_undo(const block::JobContext& context, const DiskSockets& disks,
                                         std::uint64_t applied,
                                         const std::vector<Descriptor>& files,
                                         std::uint64_t limit) const;
  // Writes the deltas, and flushes the disks.
  [[nodiscard]] Status apply(const block::JobContext& context, const DiskSockets& disks) const;
  // Returns the hashes that a disk would have after apply(), and only reads it. `disk` has one
  // entry.
  [[nodiscard]] Result<HashPage> hash(const block::JobContext& context, const DiskSockets& disk,
                                      const HashRange& range) const;

 private:
  [[nodiscard]] ReplicatorResult run(const block::JobContext& context, const DiskSockets& disks,
                                     int hashes = -1, const HashRange& range = {}) const;

  ApplyRequest request_;
};

}  // namespace clusterd::site
