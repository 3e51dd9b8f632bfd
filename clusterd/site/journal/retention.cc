#include "clusterd/site/journal/retention.h"

#include <algorithm>
#include <utility>

namespace clusterd::site {
namespace {

// Deltas are applied in batches, because each batch starts several programs. A failover to the
// newest point applies at most one batch.
constexpr Duration kBatchSpan{30'000};
constexpr std::uint64_t kMaxBatchDeltas = 64;  // each needs a file descriptor
// The applier keeps the changes of a batch in memory, except those of its last delta.
constexpr std::uint64_t kMaxBatchBytes = 32U << 20;
// A delta waits for room about as long as a slow link needs to send it again, so that a brief
// shortage does not cost a long transfer.
constexpr Duration kDiscardPausePerMebibyte{100};

}  // namespace

std::uint64_t end_of_batch(const JournalContent& content, bool is_urgent) {
  const std::uint64_t applied = content.record.applied;
  if (!content.record.base.time) return applied;
  std::uint64_t end = applied;
  std::uint64_t bytes = 0;
  bool is_due = is_urgent;
  for (std::uint64_t number = applied + 1; number <= content.last(); ++number) {
    const PointRecord& delta = content.at(number);
    // The delta of an idle VM is replaced by the next one, so it must not end a batch.
    if (delta.unchanged && !delta.is_shared) continue;
    end = number;
    bytes += delta.unpacked;
    if (bytes >= kMaxBatchBytes || number - applied >= kMaxBatchDeltas) return end;
    is_due = is_due || (delta.time && *delta.time + kBatchSpan <= content.newest().time);
  }
  return is_due ? end : applied;
}

bool DiscardBackoff::is_due(const std::string& base, std::uint64_t bytes, Duration rpo, Time now) {
  if (std::exchange(base_, base) != base) {
    since_ = now;
    due_.reset();
  }
  const Duration resending = kDiscardPausePerMebibyte * static_cast<std::int64_t>(bytes >> 20);
  if (!due_) due_ = now + rpo + resending + (now - since_);
  if (now < *due_) return false;
  due_.reset();
  return true;
}

}  // namespace clusterd::site
