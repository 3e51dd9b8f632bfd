// Which of the disks that a standby VM declares may become its replica (V11). The adapter and the
// simulator share these rules.
#pragma once

#include <map>
#include <string>

#include "clusterd/model/data/replication.h"

namespace clusterd {

// Returns whether a new replica takes over the declared disk `disk` as it is, under its id. That
// alone writes nothing: only a delta with the same id does.
[[nodiscard]] bool was_live(const KeptPlan& plan, const KeptVm& vm, const KnownDisk& disk);

// Returns the one of the `declared` disks, which come from identify_disks(), that receives the
// deltas of the disk `id`. Returns nullptr if this site does not determine the place of that disk.
// A disk is never chosen for its target or for a path that the other site has named.
[[nodiscard]] const KnownDisk* own_disk(const KeptPlan& plan, const KeptVm& vm,
                                        const std::map<std::string, KnownDisk>& declared,
                                        DiskId id);

// Returns the recorded changes that give a domain with the devices `declared` exactly the writable
// disks `disks`.
[[nodiscard]] DeviceChanges changes_for_disks(const Signatures& declared,
                                              const RunningDevices& disks);

}  // namespace clusterd
