// Derives the state of one node, and the reason for it, from the replicated state.
#pragma once

#include <optional>

#include "clusterd/engine/vm/constraints/capacity.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

// Returns whether the reports omit this known node: it is neither in Corosync's nodelist nor
// declared, it is confirmed dead, and nothing may still be active on it. Its record remains in the
// state, because the confirmation must hold if that boot ever returns.
[[nodiscard]] bool is_removed_node(const ClusterState& state, NodeId id);

// Returns whether the fence device of a member has not been queried yet since it was declared or
// the node booted. That query is due at once, and ends or times out.
[[nodiscard]] bool awaits_first_query(const ClusterState& state, NodeId id,
                                      const std::string& device);

// Returns the report of a known node, without `cpu_pool`.
[[nodiscard]] NodeReport report_node(const ClusterState& state, NodeId id, const Capacity& capacity,
                                     ClusterTime now);

// Returns notice::node_in_quarantine, or nullopt if the node is not quarantined.
[[nodiscard]] std::optional<Notice> quarantine_notice(const NodeState& node, ClusterTime now);

// Returns whether a failed query by `from` indicates a broken path to a working device: `from` is
// still a member, and the device responds to other nodes.
[[nodiscard]] bool is_path_broken(const ClusterState& state, const DeviceStatus& device,
                                  NodeId from);

}  // namespace clusterd
