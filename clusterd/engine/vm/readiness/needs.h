// Queries on the needs of a VM, and on what the nodes have reported about them (R33).
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

using Needs = std::map<Digest, Need>;  // by key_of()

// Returns what a node must provide for the VM's next start, except the paths that its resource
// agents activate. A deleted VM needs nothing.
[[nodiscard]] Needs needs_of(const ClusterState& state, const VmState& vm);
// Returns the value of VmReadiness::needs for these needs.
[[nodiscard]] Digest needs_digest(const Needs& needs);

// Returns true if an agent that clusterd does not know may activate this path from needs_of(). The
// path is checked, but its absence proves nothing.
[[nodiscard]] bool may_be_activated(const Need& need);

// Returns whether this need from needs_of() is the device of a mirror. The mirror's state decides
// where it is usable. The check never opens it, and only finds VMs that have it under another name.
[[nodiscard]] bool is_mirror_need(const Need& need);

// Returns the node's readiness, which is `unknown` if it has not reported. O(log nodes).
[[nodiscard]] Readiness readiness_on(const VmState& vm, NodeId node);
// Like readiness_on(), but only for the writable disks that each host resolves by itself.
[[nodiscard]] Readiness disk_readiness(const ClusterState& state, const VmState& vm, NodeId node);
// Returns whether the VM has needs on which the node has not reported yet.
[[nodiscard]] bool is_check_pending(const VmState& vm, NodeId node);
// Returns the node whose storage is the VM's reference, or nullopt if the VM has none yet.
[[nodiscard]] std::optional<NodeId> reference_node(const VmState& vm);
// Returns whether the node is known to have different storage for the need with this key.
[[nodiscard]] bool has_different_storage(const VmState& vm, NodeId node, Digest need);
// Returns the reason if the node is known to have different storage for any disk of the VM.
[[nodiscard]] std::optional<Notice> different_storage_on(const ClusterState& state,
                                                         const VmState& vm, NodeId node);

[[nodiscard]] Notice describe(const NeedProblem& problem, const Needs& needs, const VmState& vm);
// Returns why the node is not ready. The list is empty if it is ready.
[[nodiscard]] std::vector<Notice> describe_problems(const ClusterState& state, const VmState& vm,
                                                    NodeId node);

}  // namespace clusterd
