// Derives one node's conclusion about one VM from the results of its checks (R33).
#pragma once

#include <cstdint>
#include <map>

#include "clusterd/engine/vm/readiness/needs.h"

namespace clusterd {

// Returns what `self` has to report about the VM. `results` has an entry for each of `needs`.
// `huge_pages_ahead` is the memory in huge pages that other VMs of the same node would take first.
[[nodiscard]] ReportReadiness::Vm conclude(const VmState& vm, const NodeBoot& self,
                                           const Needs& needs,
                                           const std::map<Digest, ResourceResult>& results,
                                           std::uint64_t huge_pages_ahead);

// Adds the findings that the log has from feature level 4 on: uplinks and a pending validation.
void add_uplinks_and_validation(ReportReadiness::Vm& conclusion, const VmState& vm, NodeId self,
                                const Needs& needs,
                                const std::map<Digest, ResourceResult>& results);

// Returns whether this result of `self` for a writable disk contradicts the VM's reference.
[[nodiscard]] bool finds_different_storage(const VmState& vm, NodeId self, const Need& need,
                                           const ResourceResult& result);

// Returns whether the state already has the aliases of this conclusion.
[[nodiscard]] bool are_aliases_reported(const ReportReadiness::Vm& conclusion, const VmState& vm,
                                        NodeId self);

// Returns whether the state already has this conclusion. Details alone do not justify an entry.
[[nodiscard]] bool is_reported(const ReportReadiness::Vm& conclusion, const VmState& vm,
                               NodeId self);

// Returns the files of the VM's disks that DiskRecord::files lacks or doubts. It is empty unless
// `self` is the node whose storage is the VM's reference.
[[nodiscard]] DiskFiles changed_files(const ClusterState& state, const VmState& vm, NodeId self,
                                      const std::map<Digest, ResourceResult>& results);

}  // namespace clusterd
