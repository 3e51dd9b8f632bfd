// Finds a small change that would restore a broken reserve (reserve.h).
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "clusterd/engine/placement/scheduler/packing_model.h"

namespace clusterd {

struct AddMemory {
  NodeId node;
  std::uint64_t bytes = 0;  // a multiple of 1 MiB
  friend bool operator==(const AddMemory&, const AddMemory&) = default;
};
struct PlannedMigration {
  VmId vm;
  NodeId from;
  NodeId to;
  friend bool operator==(const PlannedMigration&, const PlannedMigration&) = default;
};

// The least memory to add to one node, and the smallest VM to migrate. Each is sufficient by
// itself. The search is bounded, so one of them may be missing.
struct Remedy {
  std::optional<AddMemory> memory;
  std::optional<PlannedMigration> migration;
  Notice advice;  // both, for the operator
  friend bool operator==(const Remedy&, const Remedy&) = default;
};

// Returns a change that makes every set of up to `failures` online nodes, and every set in
// `domains`, recoverable, or nullopt if
// none is found within `limit` packing steps. `failing` must be exactly the sets that are not
// recoverable, each as sorted node indices. VMs that are unplaced now are ignored, although they
// may consume the added capacity.
[[nodiscard]] std::optional<Remedy> find_remedy(
    const ClusterState& state, const PackingModel& model, std::uint32_t failures,
    const std::vector<std::vector<std::uint32_t>>& failing, std::uint64_t limit,
    const std::vector<std::vector<std::uint32_t>>& domains = {});

}  // namespace clusterd
