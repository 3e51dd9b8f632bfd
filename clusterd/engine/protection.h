// Protection: which VMs nobody would recover if their host failed now, whatever room there is
// elsewhere: that is the reserve's matter. Pure; for people and metrics, decides nothing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "clusterd/engine/queries.h"

namespace clusterd {

// The host's death could be proven without a person: every device of one of its fence levels is
// calibrated for its present boot (R17), or its armed watchdog proves it (R20).
[[nodiscard]] bool can_be_fenced(const ClusterState& state, NodeId node);

// Returns whether the fence devices of `node` alone can confirm its death. With an `executor`, that
// member must also have reached every device of the level when it last tried.
[[nodiscard]] bool can_fence_by_device(const ClusterState& state, NodeId node,
                                       std::optional<NodeId> executor);

// Marks the declared fence devices of `node` that were never queried as verified. Only for copies
// of the state that describe a future cluster.
void assume_devices_work(ClusterState& state, NodeId node);

// Why nobody would recover a VM.
enum class Exposure : std::uint8_t {
  braked,       // nothing is started: disarmed, not quorate, not accepted
  alone,        // there is no other synced member
  unfenceable,  // the death of its host could not be proven
  no_quorum,    // the other nodes could not act without its node
  undeclared,   // it runs, and nobody has declared it
};
constexpr Exposure enum_last(Exposure) { return Exposure::undeclared; }

// VMs that are active somewhere and that nobody would recover, each by the first reason that
// holds; of the declared ones only those that should run. `quorate` is whether the reporting node
// has quorum. O(VMs + nodes * nodes).
[[nodiscard]] std::map<Exposure, std::size_t> unprotected_vms(const ClusterState& state,
                                                              bool quorate = true);

// A domain that runs on a host of the ring and that nobody has declared.
struct Undeclared {
  NodeId node;
  VmId vm;
  UndeclaredDomain domain;
};
// By node, then by VM.
[[nodiscard]] std::vector<Undeclared> undeclared_domains(const ClusterState& state);

}  // namespace clusterd
