// Queries on node conditions (R36). None of them can fail, and none depends on the time.
#pragma once

#include <optional>

#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the configured policy. That of `storage` and `libvirt` is always `avoid`, and that of
// `journal` is always `alert`.
[[nodiscard]] ConditionPolicy policy_of(const ConditionSettings& settings, const ConditionKey& key);

// Returns whether at least two nodes of the ring have the condition, and more than half of them.
// The cause is then probably not in the nodes, so the condition only raises an alarm.
[[nodiscard]] bool is_widespread(const ClusterState& state, const ConditionKey& key);

// Returns whether the VM would depend on the subject of the condition if it ran on that node.
[[nodiscard]] bool affects(const ClusterState& state, const ConditionKey& key, const VmState& vm);

// Returns a condition of one of the VM's networks because of which it avoids the node, or nullopt.
[[nodiscard]] std::optional<ConditionKey> network_condition(const ClusterState& state,
                                                            const VmState& vm, NodeId node);

// Returns a condition that affects all work on the node and has at least the policy `least`, or
// nullopt. A recovering condition counts only as `avoid`. The kind `libvirt` never counts, because
// it excludes the node altogether. `storage` counts as `avoid` if the node is to be evacuated
// (R38).
[[nodiscard]] std::optional<ConditionKey> host_condition(const ClusterState& state, NodeId node,
                                                         ConditionPolicy least);

// Returns the strongest policy by which the VM is to leave the node, or nullopt if it may stay.
[[nodiscard]] std::optional<ConditionPolicy> evacuation_policy(const ClusterState& state,
                                                               const VmState& vm, NodeId node);

[[nodiscard]] Notice describe(const ConditionKey& key, const NodeCondition& condition);

}  // namespace clusterd
