// Finds the VMs that would not be recovered if their node failed now, regardless of capacity (see
// reserve.h for that). Used only for reports and metrics.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

// Returns whether the node's death could be confirmed without an operator: all devices of one
// fencing level are verified, that is, have reported "on" during its current boot (R17), or it has
// a trusted watchdog (R20).
[[nodiscard]] bool can_be_fenced(const ClusterState& state, NodeId node);

// After a loss of all power, the fence devices that depend on the host's supply do not respond.
enum class HostFailure : std::uint8_t { crash, power_loss };

// Returns whether the fence devices of `node` alone can confirm its death. With an `executor`, that
// member must also have reached every device of the level when it last tried.
[[nodiscard]] bool can_fence_by_device(const ClusterState& state, NodeId node,
                                       std::optional<NodeId> executor,
                                       HostFailure failure = HostFailure::crash);

// Marks the declared fence devices of `node` that were never queried as verified. Only for copies
// of the state that describe a future cluster.
void assume_devices_work(ClusterState& state, NodeId node);

// Why a VM would not be recovered.
enum class Exposure : std::uint8_t {
  blocked,      // the cluster starts no VMs: it is disarmed, not quorate or untrusted
  alone,        // there is no other synced member
  unfenceable,  // the death of its node could not be confirmed
  no_quorum,    // the other nodes could not act without its node
  undeclared,   // it runs, but is not in the configuration
  not_ready,    // every other node lacks one of its resources (R33)
  unverified,   // no other node is verified to have its resources
  one_copy,     // one of its mirrors is not known to have two usable copies
  resyncing,    // the same, and a resynchronization is repairing that
};
constexpr Exposure enum_last(Exposure) {
  return Exposure::resyncing;
}

// Returns the stable name.
[[nodiscard]] const char* name_of(Exposure exposure);

// Counts the active VMs that would not be recovered, each under the first reason that applies. A
// declared VM counts only if it should run. `quorate` is whether the reporting node has quorum.
// O(VMs + nodes * nodes).
[[nodiscard]] std::map<Exposure, std::size_t> unprotected_vms(const ClusterState& state,
                                                              bool quorate = true);

}  // namespace clusterd
