// Applies the reports and commands about failover readiness (R33).
#pragma once

#include <optional>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Stores the sender's conclusions, except outdated ones. Rejects the entry unless it comes from the
// current daemon of a synced member.
std::optional<Notice> on(ApplyContext& entry, const ReportReadiness& body);

// Applies `vm accept-storage`: the storage that `node` has now becomes the VM's reference. Rejects
// the command if the VM may be active on another node.
[[nodiscard]] std::optional<Notice> accept_storage(ClusterState& state, const VmId& id,
                                                   std::optional<NodeId> node);

// Discards the conclusions that an applied entry has made obsolete, because it changed the needs of
// a VM or the boot of a node. A finding of different storage stays until its node withdraws it.
void expire_readiness(ClusterState& state, const Body& body);

// Does the same after the configuration `before` was replaced. It touches each VM whose declaration
// or inherited settings may have changed, which makes every component examine that VM again.
void follow_configuration(ClusterState& state, const Configuration& before);

// Makes the storage of `node` the reference of the VM, which must not be active on another node.
void adopt_storage(ClusterState& state, const VmId& id, NodeId node);

}  // namespace clusterd
