// Pure decisions on use records (V19): what a record forbids, and what it should contain.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/model/vm/use_record.h"
#include "clusterd/model/vm/vm_state.h"

namespace clusterd {

// A writable disk of a VM that may have a record.
struct RecordedDisk {
  Digest key;   // of its need
  Digest name;  // the key in KnownUses::written
  std::string source;
};

// The disks to which a guest was or may soon be switched, by the source that the log has.
using Successors = std::map<std::string, std::string>;

// Returns the files, volumes and RBD images among `needs` that only this VM writes. It is empty
// below feature level 4.
[[nodiscard]] std::vector<RecordedDisk> recorded_disks(const ClusterState& state, const VmState& vm,
                                                       const Needs& needs);

// Returns whether the node writes the records of the VM: it runs or restores the VM, or the VM is
// stopped and the node has its current disks.
[[nodiscard]] bool keeps_records(const VmState& vm, const NodeBoot& host);
// Returns whether a guest has the disks open, and no start is in progress.
[[nodiscard]] bool has_guest(const VmState& vm);

// Returns whether the disk's path leads to other storage than `reference`. QEMU keeps its storage
// open if another one is mounted over the path, so a record there does not belong to the VM's disk.
[[nodiscard]] bool leads_elsewhere(const RecordedDisk& disk, const ResourceResult& result,
                                   const StorageReference& reference);

// Returns why the VM must not start on `node` with the disk for which it has found `result`, or
// nullopt if the record allows it.
[[nodiscard]] std::optional<NeedProblem> record_problem(const ClusterState& state, const VmId& id,
                                                        NodeId node, const RecordedDisk& disk,
                                                        const ResourceResult& result);

// Returns the content, without `written`, that the writer should give the record, or nullopt if it
// must leave the record alone. Precondition: `result` has a record.
[[nodiscard]] std::optional<UseRecord> wanted_record(const ClusterState& state, const VmId& id,
                                                     const RecordedDisk& disk,
                                                     const ResourceResult& result,
                                                     const Successors& successors);

// Adds the problems of the records to a conclusion of `self`, and the writer's changes to
// KnownUses.
void add_record_findings(ReportReadiness::Vm& conclusion, const ClusterState& state, const VmId& id,
                         const NodeBoot& self, const std::vector<RecordedDisk>& disks,
                         const std::map<Digest, ResourceResult>& results);

// Compares the disks that the log has for the running VM with those that libvirt shows.
[[nodiscard]] Successors find_successors(const VmState& vm, const ObservedDevices& observed);

// Makes the disks of the VM current, whatever their records show. It has no effect below level 4.
void accept_use_records(const ClusterState& state, VmState& vm);
// The same after a restore. Unless that has written all disks, the records still apply, except for
// the times of the `restored` ones.
void accept_restored_records(const ClusterState& state, VmState& vm,
                             const std::set<std::string>& restored);

}  // namespace clusterd
