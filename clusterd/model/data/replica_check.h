// ReplicaCheck: how far the sender has compared a replica with its VM's disks, beyond the blocks
// that the bitmaps mark. The receiver stores it with each point, so any sender can continue.
//
// A *sweep* compares all blocks once, a slice with each delta. A change is certainly found by the
// first sweep that begins after it, so a sweep takes a third of the plan's `compare_every`. That
// leaves another third for interruptions. The blocks of all disks are numbered consecutively.
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"

namespace clusterd {

inline constexpr std::uint64_t kCheckedBlock = 64 * 1024;  // bytes

struct ReplicaCheck {
  std::uint64_t next = 0;  // the first block that this sweep has not compared
  ClusterTime begun{};     // when this sweep began; 0: the replica has no check
  // When the last complete sweep began. Every earlier change has been found.
  std::optional<ClusterTime> verified{};
  // The sweeps that must end before the alarm does; 0: the next two members have no meaning.
  std::uint32_t doubts = 0;
  ClusterTime found{};          // when a difference was last found
  std::uint64_t differing = 0;  // the blocks that have differed since the alarm began

  // Returns whether more differences are likely. The rest of the sweep that has found one, and the
  // next sweep, run without pauses. The alarm ends after a further sweep at the usual pace.
  [[nodiscard]] bool is_urgent() const { return doubts > 1; }
  // Returns whether a change may have stayed unnoticed for longer than `period`.
  [[nodiscard]] bool is_overdue(Duration period, ClusterTime now) const;
  // Returns whether the members are in the ranges that the other functions need.
  [[nodiscard]] bool is_valid() const;
  // Returns this state without times after `time`, which a wrong clock may have given it.
  [[nodiscard]] ReplicaCheck not_after(ClusterTime time) const;

  // These two take the number of all blocks, and a `period` that is not 0.
  // Returns when the next slice is due.
  [[nodiscard]] ClusterTime due(std::uint64_t total, Duration period) const;
  // Returns the block before which a slice should end that is compared at `now`.
  // Precondition: `next` is less than `total`.
  [[nodiscard]] std::uint64_t slice_end(std::uint64_t total, Duration period,
                                        ClusterTime now) const;

  // Notes that the blocks before `end` have been compared and repaired, and that `blocks` others
  // than the marked ones have differed.
  void add_slice(std::uint64_t end, std::uint64_t total, std::uint64_t blocks, ClusterTime now);
  // Notes that all blocks have been compared and repaired, none of them before `since`.
  void add_comparison(ClusterTime since);

  CLUSTERD_FIELDS(s.next, s.begun, s.verified, s.doubts, s.found, s.differing);
  friend bool operator==(const ReplicaCheck&, const ReplicaCheck&) = default;
};

}  // namespace clusterd
