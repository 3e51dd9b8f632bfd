// Queries about members that have lost a storage with heartbeats (R38). None of them can fail.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the VM requires this storage with heartbeats, or has a disk in it.
[[nodiscard]] bool uses_storage(const ClusterState& state, const VmState& vm,
                                const std::string& storage);

// Returns the name of a storage that the VM uses and the node reports as lost, or nullptr. Unlike
// storage_problem(), this does not depend on the other nodes. The result points into `state`.
[[nodiscard]] const std::string* lost_storage(const ClusterState& state, const VmState& vm,
                                              NodeId node);

// A storage that a node has lost, although it holds a VM that uses it and other nodes can write.
struct StorageLoss {
  std::string storage;
  FlatSet<NodeId> writers;  // synced members that have written there since the node could not
  ClusterTime due;          // when the node is evacuated; it leaves kFenceExitMargin later
};
// How long the fence of a member must have been due before its daemon leaves. This covers
// differences in cluster time and pauses between two migrations, and lets a new daemon report.
inline constexpr Duration kFenceExitMargin{5000};

// Returns the losses of the node, the one that is due first at the front. Does not depend on
// `on_storage_loss`. Takes O(storages + mirrors) for a node that has lost none.
[[nodiscard]] std::vector<StorageLoss> storage_losses(const ClusterState& state, NodeId node);

// Returns from when the node is evacuated, or nullopt if it has no loss or the policy is `alert`.
[[nodiscard]] std::optional<ClusterTime> storage_evacuation_time(const ClusterState& state,
                                                                 NodeId node);

}  // namespace clusterd
