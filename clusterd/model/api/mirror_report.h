// The part of the status that describes mirrors. docs/reference/states.md explains the names.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/data/backup.h"
#include "clusterd/model/vm/mirror.h"

namespace clusterd {

// Ordered from the worst to the best, so that a VM has the minimum among its mirrors.
enum class MirrorCondition : std::uint8_t {
  unknown,      // there is no current report about a copy
  conflict,     // each copy may have writes that the other lacks
  unavailable,  // no current copy is usable, so the VM cannot run
  preparing,    // the mirror is being created or adopted
  suspended,    // DRBD holds the writes of the guest
  degraded,     // only one copy is known to receive the writes
  resyncing,    // the same, and the other copy is being updated
  differing,    // a verification has found blocks that differ
  healthy,
};
constexpr auto yaml_values(MirrorCondition) {
  return schema::values_up_to<MirrorCondition::healthy>("unknown", "conflict", "unavailable",
                                                        "preparing", "suspended", "degraded",
                                                        "resyncing", "differing", "healthy");
}

// Returns whether a mirror with this protection_of() is known to survive the loss of either node.
[[nodiscard]] constexpr bool has_two_copies(MirrorCondition condition) {
  return condition == MirrorCondition::healthy || condition == MirrorCondition::differing;
}

struct MirrorCopyReport {
  std::string node;
  CopyState state = CopyState::undecided;
  std::optional<ClusterTime> stale_since{};  // nullopt also if the age of the copy is unknown
  bool usable = false;                       // both the log and DRBD allow a start from it
  // "primary" or "secondary", and the names of a MirrorDisk and a MirrorLink. They are empty,
  // and `usable` is false, unless the node's report is current.
  std::string role{};
  std::string disk{};
  std::string connection{};
  std::optional<Notice> problem{};  // what an operator has to repair on the node
  CLUSTERD_FIELDS(s.node, s.state, s.stale_since, s.usable, s.role, s.disk, s.connection,
                  s.problem);
};

struct MirrorReport {
  std::string name;
  MirrorCondition state = MirrorCondition::unknown;
  std::optional<Notice> reason{};  // set unless it is healthy
  std::string vm{};                // empty if no VM uses it
  std::string device{};            // such as /dev/drbd100
  std::uint64_t size = 0;  // of the device in bytes; as declared until a node has reported it
  std::string primary{};   // the node that the log names; empty if there is none
  bool writable = false;   // that node reports the device as promoted and not suspended
  std::vector<MirrorCopyReport> copies{};  // as declared, except while a move begins
  std::optional<BackupProgress> resync{};  // set while a resynchronization runs
  std::optional<BackupProgress> verify{};  // set while a verification runs
  std::optional<ClusterTime> verified{};   // the end of the last complete verification
  std::uint64_t differing = 0;             // bytes that were found to differ, until repaired
  CLUSTERD_FIELDS(s.name, s.state, s.reason, s.vm, s.device, s.size, s.primary, s.writable,
                  s.copies, s.resync, s.verify, s.verified, s.differing);
};

// Returns the state of the mirror, or `degraded` if its copies differ and one of them is unusable.
[[nodiscard]] inline MirrorCondition protection_of(const MirrorReport& mirror) {
  if (mirror.state != MirrorCondition::differing) return mirror.state;
  for (const MirrorCopyReport& copy : mirror.copies) {
    if (!copy.usable) return MirrorCondition::degraded;
  }
  return mirror.state;
}

}  // namespace clusterd
