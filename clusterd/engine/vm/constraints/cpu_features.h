// Records the CPU features of nodes and of running guests, from feature level 4 on
// (docs/design/placement.md#cpus). An empty set means unknown.
#pragma once

#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/cpu.h"
#include "clusterd/model/vm/inventory.h"
#include "clusterd/model/vm/vm.h"

namespace clusterd {

// Returns whether libvirt derives the guest's features from those of the host.
[[nodiscard]] bool follows_host(CpuMode mode);

// Returns whether the guest also sees the identity of the host's processor, and the features of
// each host to which it migrates.
[[nodiscard]] bool is_passed_through(CpuMode mode);

[[nodiscard]] bool has_cpu_feature(const ClusterState& state, const CpuFeatureSet& features,
                                   const std::string& name);

[[nodiscard]] std::set<std::string> cpu_feature_names(const ClusterState& state,
                                                      const CpuFeatureSet& features);

// Returns whether store_facts() with these names would leave the node's features as they are.
[[nodiscard]] bool has_stored_cpu_features(const ClusterState& state, const NodeState& node,
                                           const std::set<std::string>& names);

// Replaces the facts of a node of the state, and moves the names of its features to
// NodeState::cpu_features. The guests on the node keep the features that it had before.
void store_facts(ClusterState& state, NodeId node, const HostFacts& facts);

// Returns the CPU of a declared VM that runs on `node`, a node of the state. Without a record, as
// for an adopted VM, it is the CPU that a start on that node would give.
[[nodiscard]] RunningCpu running_cpu(const ClusterState& state, const VmState& vm, NodeId node);

// Records running_cpu(). Call it before the VM leaves the node. A new run resets the record first.
void record_running_cpu(const ClusterState& state, VmState& vm, NodeId node);

}  // namespace clusterd
