// What the cluster knows about the disks of one VM. The record is part of the VM's state, and is
// deleted with it (docs/design/disks.md#guarantees). Three facts concern a disk whichever VM uses
// it, and are therefore kept in ClusterState: that it is partly written, that it is outdated, and
// which copies of a mirror are current.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/model/data/restore.h"
#include "clusterd/model/vm/change_record.h"
#include "clusterd/model/vm/disk_ids.h"
#include "clusterd/model/vm/disks.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

struct DiskRecord {
  std::optional<WatchedDisks> watched;  // nullopt: no disk has had a status yet
  std::optional<VmRestore> restore;     // that has not succeeded yet
  // The VM has once lost its backup policy or left a plan, so its images may have unused bitmaps.
  bool tracking_ended = false;
  ChangeRecord changed_blocks{};  // from the last stop or migration, until the guest runs again
  FirmwareState snapshots{};      // libvirt's metadata of snapshots and checkpoints
  std::uint64_t lineage = 0;      // rises when a restore or another site replaces the content
  std::uint64_t run_lineage = 0;  // `lineage` when the VM was last started
  KnownDisks known{};
  std::set<std::string> exclusions{};  // the targets in `exclude_disks` that `known` is based on
  DiskFiles files{};                   // of the known disks, to recognize one under a new path

  CLUSTERD_FIELDS(s.watched, s.restore, s.tracking_ended, s.changed_blocks, s.snapshots, s.lineage,
                  s.run_lineage, s.known, s.exclusions, s.files);
  friend bool operator==(const DiskRecord&, const DiskRecord&) = default;
};

}  // namespace clusterd
