#include "clusterd/site/journal/rules/disk_steps.h"

#include <algorithm>
#include <utility>

namespace clusterd::site {

std::optional<DiskStep> next_step(const ReplicaRecord& record, const DiskGoal& goal) {
  using enum DiskStep::Kind;
  if (record.rewind) return DiskStep{finish_rewind, record.applied};
  const std::uint64_t number = goal.number;
  const bool is_interrupted = record.touched > record.applied;
  switch (goal.kind) {
    case DiskGoal::Kind::settle:
      break;
    case DiskGoal::Kind::advance:
      if (is_interrupted) return DiskStep{apply, record.touched};
      if (number > record.applied) return DiskStep{record_undo, number};
      break;
    case DiskGoal::Kind::expire:
      if (number > record.touched) return DiskStep{overwrite, number};
      if (is_interrupted) return DiskStep{apply, record.touched};
      if (number > record.oldest) return DiskStep{forget, number};
      break;
    case DiskGoal::Kind::recover:
      if (record.reversal && number < record.touched) return DiskStep{revert, record.applied};
      // A batch that has failed may fail again, and must then still be reversible.
      if (record.reversal) return DiskStep{apply, record.touched};
      if (number > record.applied) return DiskStep{overwrite, number};
      if (number == record.applied) break;
      return DiskStep{begin_rewind,
                      record.applied - std::min(record.applied - number, kMaxRewindDeltas)};
  }
  return std::nullopt;
}

void begin_step(ReplicaRecord& record, const DiskStep& step) {
  if (step.kind != DiskStep::Kind::overwrite) return;
  record.touched = std::max(record.touched, step.number);
  record.oldest = step.number;
  record.reversal.reset();
}

void end_step(ReplicaRecord& record, const DiskStep& step, Rewind undo) {
  using enum DiskStep::Kind;
  switch (step.kind) {
    case record_undo:
      record.touched = step.number;
      record.reversal = std::move(undo);
      return;
    case overwrite:
      record.oldest = step.number;
      [[fallthrough]];
    case apply:
    case revert:
      record.applied = record.touched = step.number;
      record.reversal.reset();
      return;
    case forget:
      record.oldest = step.number;
      return;
    case begin_rewind:
      record.applied = record.touched = step.number;
      record.rewind = std::move(undo);
      return;
    case finish_rewind:
      record.rewind.reset();
      return;
  }
}

}  // namespace clusterd::site
