// Which points a journal keeps, and when its deltas are applied. These functions do no I/O.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/model/data/replication.h"
#include "resource-agents/site/journal/rules/journal_content.h"

namespace clusterd::site {

// Returns whether the point `number` was superseded less than `min_age` before `now`, or not at
// all. Only this site's clock counts, so the other site cannot shorten that time (V8).
[[nodiscard]] bool is_too_young(const JournalContent& content, std::uint64_t number,
                                Duration min_age, ClusterTime now);

// Returns the number of the oldest point that the journal should keep, which is at least
// JournalContent::first(). With `shrinks`, the older half of the history gives way. A point that is
// too young never does, nor does the newest complete one (V11).
[[nodiscard]] std::uint64_t oldest_to_keep(const JournalContent& content, const KeptPlan& plan,
                                           ClusterTime now, bool shrinks);

// Returns the last delta of the batch that should now be applied with undo deltas, or
// `record.applied` if none is due. With `is_urgent`, a batch of any age is due.
[[nodiscard]] std::uint64_t end_of_batch(const JournalContent& content, bool is_urgent = false);

// Decides when a delta for which the file system has no room is discarded. A new one can be
// smaller, because it has each block once, and lacks what the guest has discarded meanwhile. Only
// sending it shows that, so the pauses at least double until a point arrives.
class DiscardBackoff {
 public:
  using Time = std::chrono::steady_clock::time_point;

  // Call this whenever a delta on the point `base`, of which `bytes` have arrived, lacks room.
  // Returns true once for each delta that is to be discarded.
  [[nodiscard]] bool is_due(const std::string& base, std::uint64_t bytes, Duration rpo, Time now);

 private:
  std::optional<std::string> base_;
  Time since_;  // when a delta on `base_` first lacked room
  std::optional<Time> due_;
};

}  // namespace clusterd::site
