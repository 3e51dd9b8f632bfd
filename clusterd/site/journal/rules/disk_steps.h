// The state machine that moves the replica disks between the points of a journal. Its state is the
// ReplicaRecord, so the work continues after a crash at any moment, also toward another goal:
//
//   while (const auto step = next_step(record, goal)) {
//     begin_step(record, *step);  // and save the record
//     ...                         // write the files or the disks, and sync them
//     end_step(record, *step);    // and save the record
//   }
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/site/journal/rules/journal_content.h"

namespace clusterd::site {

inline constexpr std::uint64_t kMaxRewindDeltas = 1024;  // in one step, which the record lists

struct DiskGoal {
  enum class Kind : std::uint8_t {
    settle,   // an interrupted rewind is completed; `number` is not used
    advance,  // the disks have at least the point, and the earlier points stay
    expire,   // the points before this one are given up
    recover,  // the disks have exactly the point, which may cost any other point
  };
  Kind kind = Kind::settle;
  std::uint64_t number = 0;      // from JournalContent::first() to last()
  std::uint64_t undo_limit = 0;  // advance: the bytes that the undo deltas may have
};

struct DiskStep {
  enum class Kind : std::uint8_t {
    record_undo,    // stores what the deltas up to `number` overwrite; only reads the disks
    apply,          // writes the deltas up to `number`, whose undo deltas exist if they are needed
    overwrite,      // writes the deltas up to `number`, and gives up the earlier points
    revert,         // writes ReplicaRecord::reversal, which leads back to `number`
    forget,         // gives up the points before `number`; writes no disk
    begin_rewind,   // gives up the points after `number`; writes no disk
    finish_rewind,  // writes ReplicaRecord::rewind, which leads back to `number`
  };
  Kind kind;
  std::uint64_t number;

  friend bool operator==(const DiskStep&, const DiskStep&) = default;
};

// Returns what must be done next, or nullopt if the goal has been reached.
[[nodiscard]] std::optional<DiskStep> next_step(const ReplicaRecord& record, const DiskGoal& goal);
// Makes the changes that must be durable before the step writes to a disk.
void begin_step(ReplicaRecord& record, const DiskStep& step);
// Makes the changes that may be saved once the writes of the step are durable. `undo` lists the
// undo deltas of `record_undo` and `begin_rewind`. The caller keeps `base` and `files` current.
void end_step(ReplicaRecord& record, const DiskStep& step, Rewind undo = {});

}  // namespace clusterd::site
