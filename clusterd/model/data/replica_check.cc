#include "clusterd/model/data/replica_check.h"

#include <algorithm>

#include "clusterd/model/limits.h"

namespace clusterd {
namespace {

constexpr std::uint32_t kDoubtsAfterDifference = 3;
constexpr std::uint64_t kMaxCheckedBlocks = 1ULL << 40;
// A slice costs a capture and several programs, so a sweep that keeps its pace has at most so many.
constexpr std::uint64_t kSlicesPerSweep = 256;

std::uint64_t smallest_slice_end(const ReplicaCheck& check, std::uint64_t total) {
  return std::min(total, check.next + total / kSlicesPerSweep + 1);
}

// A sweep that follows a slow one is faster, so that the two fit into the period.
double sweep_milliseconds(const ReplicaCheck& check, Duration period) {
  if (check.is_urgent()) return 0;
  const Duration previous = check.begun - check.verified.value_or(check.begun);
  return static_cast<double>(
      std::clamp(period / 3 * 2 - previous, Duration(0), period / 3).count());
}

}  // namespace

bool ReplicaCheck::is_overdue(Duration period, ClusterTime now) const {
  return begun != ClusterTime{} && now - verified.value_or(begun) > period;
}

bool ReplicaCheck::is_valid() const {
  const auto is_time = [](ClusterTime time) { return time.ms >= 0 && time <= limits::kLatest; };
  return is_time(begun) && is_time(verified.value_or(begun)) && is_time(found) &&
         doubts <= kDoubtsAfterDifference && std::max(next, differing) <= kMaxCheckedBlocks;
}

ReplicaCheck ReplicaCheck::not_after(ClusterTime time) const {
  ReplicaCheck check = *this;
  check.begun = std::min(begun, time);
  check.found = std::min(found, time);
  if (verified) check.verified = std::min(*verified, time);
  return check;
}

ClusterTime ReplicaCheck::due(std::uint64_t total, Duration period) const {
  const double share = static_cast<double>(smallest_slice_end(*this, total)) /
                       static_cast<double>(std::max<std::uint64_t>(total, 1));
  return begun + Duration(static_cast<Duration::rep>(share * sweep_milliseconds(*this, period)));
}

std::uint64_t ReplicaCheck::slice_end(std::uint64_t total, Duration period, ClusterTime now) const {
  const double sweep = sweep_milliseconds(*this, period);
  const auto elapsed = static_cast<double>(std::max(now - begun, Duration(0)).count());
  if (elapsed >= sweep) return total;
  return std::clamp(static_cast<std::uint64_t>(static_cast<double>(total) * elapsed / sweep),
                    smallest_slice_end(*this, total), total);
}

void ReplicaCheck::add_slice(std::uint64_t end, std::uint64_t total, std::uint64_t blocks,
                             ClusterTime now) {
  if (blocks > 0) {
    differing = std::min(kMaxCheckedBlocks, (doubts > 0 ? differing : 0) + blocks);
    doubts = kDoubtsAfterDifference;
    found = now;
  }
  next = end;
  if (end < total) return;
  next = 0;
  verified = begun;
  begun = now;
  if (doubts > 0) --doubts;
}

void ReplicaCheck::add_comparison(ClusterTime since) {
  next = 0;
  verified = begun = since;
  doubts = std::min(doubts, 1U);
}

}  // namespace clusterd
