// Decides where the secondaries of fault-tolerant VMs run, which ones are given up, and when one
// takes over. Like every plan, this is a pure function of the state, and cannot fail. The functions
// that take a VM require that it exists.
#pragma once

#include <optional>
#include <variant>
#include <vector>

#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/model/message.h"

namespace clusterd {

// Returns why the VM cannot get a secondary on any node now, or nullopt. `apply` may use this and
// the next three functions, because they ignore all preferences and delays.
[[nodiscard]] std::optional<Notice> secondary_blocker(const ClusterState& state, const VmId& id);
// Returns the hard constraint that a new secondary would violate on `node`, or nullopt.
// Precondition: there is no secondary_blocker().
[[nodiscard]] std::optional<Notice> check_secondary_node(const ClusterState& state, const VmId& id,
                                                         NodeId node);
// Returns why the VM's secondary must not take over now (F1), or nullopt. Precondition: it has one.
[[nodiscard]] std::optional<Notice> takeover_blocker(const ClusterState& state, const VmId& id);
// Returns why the secondary could not take over even after its primary has ended, or nullopt.
// Precondition: the VM has one.
[[nodiscard]] std::optional<Notice> continuation_blocker(const ClusterState& state, const VmId& id);

// Returns the node of the VM's next secondary, or why it does not get one now. The starts and the
// drains in `plan` have precedence.
[[nodiscard]] std::variant<NodeId, Notice> next_secondary(const ClusterState& state, const VmId& id,
                                                          const VmPlan& plan, ClusterTime now);

// Returns whether a drain should wait, because the VM is likely to have a synchronized secondary
// soon, or the room of another VM's secondary.
[[nodiscard]] bool awaits_secondary(const ClusterState& state, const Relocation& move,
                                    ClusterTime now);

// Returns the intents TakeOver, VoidSecondary and AddSecondary, and lowers `next` to the time at
// which they change by themselves. Takes constant time without fault-tolerant VMs.
[[nodiscard]] std::vector<Body> plan_secondaries(const ClusterState& state, const VmPlan& plan,
                                                 ClusterTime now, std::optional<ClusterTime>& next);

}  // namespace clusterd
