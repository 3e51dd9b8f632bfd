// Where the replica of each disk belongs, and which VM the disks of a point make up (V10, V11).
// The deltas name the disks, and the VM's declaration never adds or removes one.
#pragma once

#include <map>
#include <string>

#include "clusterd/site/journal/replica_disks.h"
#include "clusterd/site/journal/replica_job.h"

namespace clusterd::site {

// What a standby VM declares, with its recorded changes.
struct DeclaredVm {
  std::string xml;
  std::map<std::string, KnownDisk> disks;  // the writable ones, by target
};
// Fails if a recorded change is unusable.
[[nodiscard]] Result<DeclaredVm> declared_vm(const KeptVm& vm);

// Returns where the disk `id` of the point with `layout` and `files` belongs. Blocks. Fails if this
// site has no place for it. In this order, it is:
//  1. the declared disk that own_disk() selects, unless it is a backing file of the replica;
//  2. at the recovery site, the location in the point's domain, mapped as in an offer, unless the
//     replica would have to move to a device that another disk occupies, or to the file from which
//     the guest was switched at this site;
//  3. at the home site, a declared image with the same target that does not exist yet;
//  4. where its replica is already;
//  5. at the home site, a new file beside another disk, or else a blank device with that target.
[[nodiscard]] Result<ReplicaDisk> find_place(const ReplicaJob& job, const std::string& id,
                                             const PointDisks& layout, const PointFiles& files);

struct RecoveredPoint {
  RecoveredVm vm;
  std::string xml;  // with which it starts
};
// Returns the VM at the point with `layout` and `files`, whose replicas are `disks`. Does no I/O.
// Fails if one of the point's disks is lost.
[[nodiscard]] Result<RecoveredPoint> recovered_point(const KeptVm& vm, const PointDisks& layout,
                                                     const PointFiles& files,
                                                     const ReplicaDisks& disks);

}  // namespace clusterd::site
