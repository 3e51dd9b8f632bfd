// Compares the bridges of a VM between the nodes (R33). On one node alone, a bridge whose uplink
// has been missing since the boot is the same as a private network.
#pragma once

#include <optional>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns whether the need may be a bridge of the host.
[[nodiscard]] inline bool has_uplink_check(const Need& need) {
  return need.kind == NeedKind::bridge || need.kind == NeedKind::network;
}

// A bridge that has no uplink on one node, although it has one on another.
struct IsolatedBridge {
  Digest need;
  NodeId connected;  // a node on which it has an uplink
};

// Returns such a bridge of the VM on the node, or nullopt. Only declared nodes are compared.
[[nodiscard]] std::optional<IsolatedBridge> isolated_bridge(const ClusterState& state,
                                                            const VmState& vm, NodeId node);
// Returns false if isolated_bridge() finds nothing on any node. Takes O(bridges of the VM).
[[nodiscard]] bool has_uneven_uplinks(const VmState& vm);
// Returns the finding in the form of a failed check.
[[nodiscard]] NeedProblem problem_of(const ClusterState& state, const IsolatedBridge& bridge);

// Returns what the node has last reported, in the form of ReportReadiness::Vm::uplinks.
[[nodiscard]] FlatMap<Digest, bool> reported_uplinks(const VmReadiness& known, NodeId node);
// Replaces that. At most kMaxUplinks bridges are kept.
void record_uplinks(VmReadiness& known, NodeId node, const FlatMap<Digest, bool>& uplinks);

}  // namespace clusterd
