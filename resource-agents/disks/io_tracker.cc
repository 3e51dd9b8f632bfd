#include "resource-agents/disks/io_tracker.h"

#include <algorithm>
#include <utility>

namespace clusterd::disks {

void IoTracker::record_sample(Instant now, std::uint64_t writes,
                              const std::vector<VirtioQueue>& queues) {
  // A guest often stops writing after an error, so the absence of errors is not a recovery.
  const bool first = !writes_;
  const bool wrote = !first && writes != *writes_;
  if (!std::exchange(recent_error_, false) && wrote) failing_ = false;
  writes_ = writes;

  const bool inherited = first && hung_;  // an earlier daemon has already waited
  hung_ = false;
  waiting_.resize(queues.size());
  for (std::size_t i = 0; i < queues.size(); ++i) {
    std::optional<Waiting>& waiting = waiting_[i];
    if (queues[i].in_flight == 0) {
      waiting.reset();
      continue;
    }
    if (!waiting || waiting->completed != queues[i].completed) {
      waiting = Waiting{queues[i].completed, inherited ? now - kHungAfter : now};
    }
    hung_ = hung_ || now - waiting->since >= kHungAfter;
  }
}

DiskIo IoTracker::status() const {
  return hung_ ? DiskIo::hung : failing_ ? DiskIo::failing : DiskIo::ok;
}

bool IoTracker::is_suspect() const {
  return std::ranges::any_of(waiting_, [](const auto& waiting) { return waiting.has_value(); });
}

}  // namespace clusterd::disks
