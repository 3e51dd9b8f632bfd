// A CPU pool is a set of nodes between which any VM can be live-migrated. A running guest keeps the
// CPU that it was started with, so a pool consists of the nodes with an identical libvirt
// host-model: the same vendor, model and features.
//
// An update of a host usually changes its pool, so most VMs can also migrate between pools
// (cpu_checks.h). A start needs no pool. An absent node keeps the facts that it last reported.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

struct CpuPool {
  std::string name;           // derived from the CPU, so it is independent of the members
  std::vector<NodeId> nodes;  // sorted, never empty

  friend bool operator==(const CpuPool&, const CpuPool&) = default;
};

// Returns the pools, sorted by their first node. A node with an unknown host-model is in no pool.
[[nodiscard]] std::vector<CpuPool> cpu_pools(const ClusterState& state);

// Returns false only if both host-models are known and differ.
[[nodiscard]] bool may_share_pool(const HostFacts& a, const HostFacts& b);

}  // namespace clusterd
