// The names of nodes when corosync.conf changes. Fence devices and placement rules belong to a
// name, so a declared node keeps its name until a configuration change declares the new one (R25).
#pragma once

#include <map>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the name that the node had when it was last in Corosync's nodelist.
[[nodiscard]] const std::string& listed_name(const NodeState& node);

// Returns whether the nodelist has another name for a known node than the state has recorded.
[[nodiscard]] bool has_new_names(const ClusterState& state,
                                 const FlatMap<NodeId, std::string>& nodelist);

// Records the names of a nodelist, and then calls assign_names().
void record_names(ClusterState& state, const FlatMap<NodeId, std::string>& nodelist);

// Gives each node its listed name, unless it is declared under its current name. A node whose
// listed name is kept by another node is called NAME#ID, which no declaration can match.
void assign_names(ClusterState& state);

// Gives up the name that a node has kept, because another machine has taken its id. The fence
// devices of the old name may switch the old machine.
void release_name(ClusterState& state, NodeId id);

// Returns the new name, by the old one, of each declared node whose listed name is in `nodes` and
// is not in use yet.
[[nodiscard]] std::map<std::string, std::string> renamed_nodes(
    const ClusterState& state, const std::map<std::string, NodeDeclaration>& nodes);

// Returns the configuration with the new names in its nodes and in all placement rules.
[[nodiscard]] Configuration with_new_names(Configuration config,
                                           const std::map<std::string, std::string>& renamed);

}  // namespace clusterd
