// When the deltas of a journal are applied or discarded. These functions do no I/O.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/model/data/replication.h"
#include "clusterd/site/journal/rules/journal_content.h"

namespace clusterd::site {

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
