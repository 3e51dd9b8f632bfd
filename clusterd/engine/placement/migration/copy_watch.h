// CopyWatch decides from libvirt's progress reports when the copy of a guest's memory has failed
// (docs/design/vms.md#the-progress-of-a-migration).
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/placement/migration.h"

namespace clusterd {

// A copy that transfers almost nothing for this long has stalled.
inline constexpr Duration kCopyStallLimit = std::chrono::minutes(2);

struct CopyFailure {
  Notice reason;
  bool outpaced = false;  // the guest is too busy, so another attempt would only slow it down again
};

// A part of the copy that spans several passes over the changed memory. Single reports cannot be
// compared, because the remaining memory falls to almost zero in each pass.
struct CopyPeriod {
  Instant begun;
  std::uint64_t transferred = 0;  // bytes, before the period
  std::uint64_t peak = 0;         // the most bytes that remained

  CLUSTERD_FIELDS(s.begun, s.transferred, s.peak);
};

class CopyWatch {
 public:
  CopyWatch() = default;
  // The copy is requested at `now`. The target may take `setup` to start its QEMU.
  CopyWatch(Instant now, const MigrationSettings& settings, Duration setup);

  void on(Instant now, const CopyProgress& progress);

  // Returns why the copy must be cancelled, or nullopt if it may continue.
  [[nodiscard]] std::optional<CopyFailure> failure(Instant now) const;
  // Returns when failure() returns a value unless there is further progress.
  [[nodiscard]] Instant deadline() const;
  [[nodiscard]] bool has_timeout() const { return timeout_ != Duration(0); }

  CLUSTERD_FIELDS(s.begun_, s.timeout_, s.auto_converge_, s.stalls_at_, s.transferred_, s.throttle_,
                  s.period_, s.lowest_peak_, s.outpaced_);

 private:
  void follow_convergence(Instant now, const CopyProgress& progress);

  Instant begun_;
  Duration timeout_{0};
  bool auto_converge_ = true;
  Instant stalls_at_;
  std::uint64_t transferred_ = 0;  // when stalls_at_ was last set
  std::uint32_t throttle_ = 0;     // the highest so far
  std::optional<CopyPeriod> period_;
  std::optional<std::uint64_t> lowest_peak_;  // of the complete periods with this throttle
  bool outpaced_ = false;
};

}  // namespace clusterd
