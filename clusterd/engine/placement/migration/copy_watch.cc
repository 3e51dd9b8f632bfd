#include "clusterd/engine/placement/migration/copy_watch.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>

#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/placement/migration.h"
#include "clusterd/notices/migration.h"

namespace clusterd {

CopyWatch::CopyWatch(Instant now, const MigrationSettings& settings, Duration setup)
    : begun_(now),
      timeout_(settings.timeout),
      auto_converge_(settings.auto_converge),
      stalls_at_(now + setup + kCopyStallLimit) {}

void CopyWatch::on(Instant now, const CopyProgress& progress) {
  // The lowest `bandwidth` transfers this in eight seconds.
  constexpr std::uint64_t kLeastBytes = 8ULL << 20;
  if (progress.transferred >= transferred_ + kLeastBytes) {
    transferred_ = progress.transferred;
    stalls_at_ = now + kCopyStallLimit;
  }
  // The first pass copies each page once, whatever the guest does.
  if (progress.pass > 1) follow_convergence(now, progress);
}

// QEMU raises the throttle after every second pass that has not halved the remaining memory. Two
// periods have at least six passes, so a guest is outpaced only when the throttle is at its limit.
void CopyWatch::follow_convergence(Instant now, const CopyProgress& progress) {
  constexpr Duration kShortestPeriod = std::chrono::minutes(1);
  constexpr std::uint64_t kPassesInPeriod = 3;
  constexpr std::uint64_t kLeastGainDivisor = 10;
  if (progress.throttle > throttle_) {
    throttle_ = progress.throttle;
    period_.reset();
    lowest_peak_.reset();
  }
  if (!period_) period_ = CopyPeriod{.begun = now, .transferred = progress.transferred};
  const std::uint64_t peak = period_->peak = std::max(period_->peak, progress.left);
  const std::uint64_t copied =
      progress.transferred - std::min(period_->transferred, progress.transferred);
  if (now < period_->begun + kShortestPeriod || copied / kPassesInPeriod <= peak) return;
  period_.reset();
  if (lowest_peak_ && peak >= *lowest_peak_ - *lowest_peak_ / kLeastGainDivisor) {
    outpaced_ = true;
  } else {
    lowest_peak_ = peak;
  }
}

std::optional<CopyFailure> CopyWatch::failure(Instant now) const {
  if (has_timeout() && now >= begun_ + timeout_) {
    return CopyFailure{.reason = notice::migration_abort_timed_out(timeout_),
                       .outpaced = throttle_ != 0};
  }
  if (now >= stalls_at_) return CopyFailure{notice::migration_abort_stalled(kCopyStallLimit)};
  // With a timeout, the operator has chosen how long a busy guest may take.
  if (!outpaced_ || has_timeout()) return std::nullopt;
  return CopyFailure{.reason = auto_converge_ ? notice::migration_abort_outpaced(throttle_)
                                              : notice::migration_abort_outpaced_unthrottled(),
                     .outpaced = true};
}

Instant CopyWatch::deadline() const {
  return has_timeout() ? std::min(stalls_at_, begun_ + timeout_) : stalls_at_;
}

}  // namespace clusterd
