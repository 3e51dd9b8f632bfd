// Pure queries on the holders of resources (R35).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the node's record of the resource, or nullptr if it is not a holder.
[[nodiscard]] const HeldResource* held_resource(const ClusterState& state, NodeId node,
                                                const std::string& name);

// The start guard. Blocks the use of the named resources on `node` while another node holds one
// that is exclusive.
[[nodiscard]] std::optional<Notice> resource_blocker(const ClusterState& state,
                                                     const std::vector<std::string>& names,
                                                     NodeId node);

// How far the resources of a VM have started on the node that is to run it.
struct Activation {
  enum class Phase : std::uint8_t { done, pending, failed };
  Phase phase = Phase::done;
  std::string resource = {};  // the first one that is not active
  std::string problem = {};   // why it has failed
};
[[nodiscard]] Activation activation_of(const ClusterState& state, const VmState& vm, NodeId node);

// What the VMs require of the resources that one node holds.
struct ResourceDemand {
  std::set<std::string> needed;  // a VM that uses them may be active on the node
  // The resources that the node is to stop, each with the earliest time. The others that are not
  // needed were found active, and may serve a guest that the cluster does not control.
  std::map<std::string, ClusterTime> unused;
};
// Takes O(VMs) if the node holds a resource.
[[nodiscard]] ResourceDemand resource_demand(const ClusterState& state, NodeId node);

// Returns whether the node holds another resource that must stop before this one.
[[nodiscard]] bool has_dependents(const NodeState& node, const std::string& name);

// Returns a node that holds one of the VM's exclusive resources and is not going to release it.
// The VM can start only there.
[[nodiscard]] std::optional<NodeId> node_keeping_resources(const ClusterState& state,
                                                           const VmState& vm);

}  // namespace clusterd
