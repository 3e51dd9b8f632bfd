// The disks of a restore point (V10, V11). The adapter, clusterctl and the simulator share these
// rules.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/data/restore.h"
#include "clusterd/model/vm/disk_ids.h"

namespace clusterd {

// The guest had a `stored` or an `excluded` disk. It lacked a `missing` one, which was declared and
// not excluded. A point with a missing disk is incomplete.
enum class PointDiskState : std::uint8_t { missing, stored, excluded };
constexpr auto yaml_values(PointDiskState) {
  return schema::values_up_to<PointDiskState::excluded>("missing", "stored", "excluded");
}

struct PointDisk {
  DiskId id;               // 0 if the point's author has given none
  std::string target;      // when the point was taken; a missing disk may share it with another one
  std::uint64_t size = 0;  // of a stored disk, in bytes
  PointDiskState state = PointDiskState::stored;

  CLUSTERD_FIELDS(s.id, s.target, s.size, s.state);
  friend bool operator==(const PointDisk&, const PointDisk&) = default;
};
using PointDisks = std::vector<PointDisk>;

// Returns the disks, without sizes, of a point that is taken while the guest has the disks
// `present`, which come from identify_disks(). `exclude_disks` is that of the policy, and decides
// only about disks without a source.
[[nodiscard]] PointDisks disks_of_point(const KnownDisks& known,
                                        const std::map<std::string, KnownDisk>& present,
                                        const std::set<std::string>& exclude_disks);

// Returns the targets of the disks that have this state.
[[nodiscard]] std::set<std::string> targets_of(const PointDisks& disks, PointDiskState state);
[[nodiscard]] inline std::set<std::string> missing_targets(const PointDisks& disks) {
  return targets_of(disks, PointDiskState::missing);
}

// Returns whether retention may count the point `other` against `point`. That requires that every
// disk which `other` misses is also missing from `point`.
[[nodiscard]] bool can_displace(const PointDisks& other, const PointDisks& point);

struct SavedDisks {
  PointDisks disks;
  Signatures devices;  // of the point's domain XML
};

struct CurrentDisks {
  KnownDisks known;
  Signatures devices;  // of the VM's next start
};

// What the operator has decided about a restore in place.
struct DiskChoice {
  std::set<std::string> skip{};  // targets of the point that are not restored; also implies `keep`
  std::set<std::string> keep{};  // targets of the VM that may stay although the point lacks them
  std::map<std::string, std::string> named{};  // the source to overwrite, by target of the point
};

struct InPlacePlan {
  std::map<std::string, RestoreDestination> disks;  // as in RestoreOrder; none may be overwritten
  std::vector<Notice> differences;    // between the restored VM's disks and those of the point
  std::set<std::string> unconfirmed;  // the targets that still need DiskChoice::keep
  bool skips_disk = false;            // a stored disk is not restored
};

// Finds the disk of the VM `vm` that receives each stored disk of the point. That is the one which
// the operator has named, or else the one with the same id, or else the one that has the former
// source of that disk or is in a backing chain with it. Never chooses a disk for its target alone
// (V11). Fails if a disk that is not skipped has no destination, if `choice` names an unknown disk,
// or if nothing remains to be restored.
[[nodiscard]] std::variant<InPlacePlan, Notice> plan_restore_in_place(const std::string& vm,
                                                                      const SavedDisks& saved,
                                                                      const CurrentDisks& current,
                                                                      const DiskChoice& choice);

// Returns the target that each disk of the point has in the VM now, by its target in the point,
// under the same rules. Omits the disks that the guest lacked, and those that the VM no longer has.
[[nodiscard]] std::map<std::string, std::string> match_disks(
    const SavedDisks& saved, const CurrentDisks& current,
    std::map<std::string, std::string> given = {});

}  // namespace clusterd
