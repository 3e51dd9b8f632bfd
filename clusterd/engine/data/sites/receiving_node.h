// The receiving node is the one boot that may write the replica disks of a plan. It changes only
// when it has stopped writing or is confirmed dead (D6).
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/engine/kernel/apply_context.h"

namespace clusterd {

// Returns whether the receiving node may write the disks of this member.
[[nodiscard]] bool is_kept(const PlanState& plan, const PlanMember& member);
// Returns whether any member is kept.
[[nodiscard]] bool needs_receiving_node(const PlanState& plan);
// Returns whether the disks are a recovery point by the handover alone. That ends with the first
// report of their journal: once deltas may have been applied, they are no point without it.
[[nodiscard]] bool awaits_journal(const ClusterState& state, const std::string& plan,
                                  const PlanMember& member);
// Returns the node that is to take or to keep the role, for each plan that needs one. That is a
// synced member that can use the journal and open the most replicas, preferably a fit one, and then
// the one with the fewest plans. Takes O(members of all plans), times the nodes for a plan whose
// node changes.
[[nodiscard]] std::map<std::string, NodeId> choose_receiving_nodes(const ClusterState& state);
// Returns whether `taker` may take the role: it is free, or its node has lost its daemon and every
// writer, and `taker` can write all replicas. The plan must exist.
[[nodiscard]] bool is_role_available(const ClusterState& state, const std::string& name,
                                     NodeId taker);
// Returns why the role is neither performed nor free, or nullopt.
[[nodiscard]] std::optional<Notice> receiving_node_blocker(const ClusterState& state,
                                                           const PlanState& plan);
// Returns why the receiving node must not open the replica of this member, or nullopt (R33).
[[nodiscard]] std::optional<Notice> replica_blocker(const ClusterState& state,
                                                    const PlanState& plan, const VmId& id);

// Call this when a boot is confirmed dead.
void release_plans_of(ClusterState& state, const NodeBoot& host);

std::optional<Notice> on(ApplyContext& entry, const ChangeReceivingNode& body);
std::optional<Notice> on(ApplyContext& entry, const ReportPoints& body);

}  // namespace clusterd
