// Decides which nodes may open the disks of a VM (R33). Starts, restores, backups, plan tests and
// both ends of replication use the same check.
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/engine/vm/constraints/constraints.h"

namespace clusterd {

enum class DiskAccess : std::uint8_t {
  // Like `use`, for a node that is yet to be chosen. The primary role of the VM's mirrors follows
  // that choice, so a usable copy is enough. Every other access needs the role (M5).
  own,
  // The node runs the guest, or writes the disks. An outage would be worse than a doubt, so only
  // what is known about the node's storage excludes it.
  use,
  // The node reads the disks of a stopped VM for a backup or a replica. An outdated copy would
  // silently replace good data, so the node must have proven that it has the current disks.
  copy,
};

// Returns why the node must not open the disks of the VM, or nullopt. The VM's other needs, such as
// its bridges, do not matter. Precondition: the VM is declared, and the node is in the state.
[[nodiscard]] std::optional<Exclusion> disk_access_exclusion(const ClusterState& state,
                                                             const VmState& vm, NodeId node,
                                                             DiskAccess access, Detail detail);

// Like readiness_on(), but only for the writable disks that each host resolves by itself.
[[nodiscard]] Readiness disk_readiness(const ClusterState& state, const VmState& vm, NodeId node);

// Returns why no synced member may copy the disks of a declared, stopped VM, or nullopt if one may.
[[nodiscard]] std::optional<Notice> disk_copy_blocker(const ClusterState& state, const VmState& vm);

}  // namespace clusterd
