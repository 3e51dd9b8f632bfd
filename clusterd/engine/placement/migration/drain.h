// The drain of a node: what still has to leave it, and the task that ends when nothing more can.
// The node stays drained after that task, until an operator undrains it.
#pragma once

#include <optional>
#include <set>
#include <variant>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/tasks.h"

namespace clusterd {

extern const TaskType kDrainTask;

// Opens the task of a node that has just been drained.
void open_drain_task(ClusterState& state, NodeId node);
// Opens a task for a repeated drain, unless one is open or the feature level is too low.
void reopen_drain_task(ClusterState& state, NodeId node);

// The work of a node that belongs to no VM on it, and that a shutdown of the node would interrupt.
struct NodeWork {
  std::vector<Notice> ending;  // tasks that end by themselves
  std::vector<Notice> kept;    // test copies that run until an operator ends the test
};
// Returns the tasks that the node executes. Cannot fail.
[[nodiscard]] NodeWork work_on(const ClusterState& state, NodeId node);

// Returns a notice for each VM or undeclared domain that runs on the node and is not in `planned`.
// They would go down with it.
[[nodiscard]] std::vector<Notice> unplanned_vms(const ClusterState& state, NodeId node,
                                                const std::set<VmId>& planned);
// Returns the VMs that may be active on a node whose daemon is gone, so that a drain can neither
// move them nor confirm that they have left.
[[nodiscard]] std::vector<Notice> unconfirmed_vms(const ClusterState& state, NodeId node);

// Returns the reply to the command if no remaining VM can leave, and otherwise the progress. The
// command still succeeds if only VMs with `migration: never` stay, or if a shutdown does not wait
// for a VM. It fails for any other VM that stays. This runs the scheduler.
[[nodiscard]] std::variant<Notice, ControlReply> drain_outcome(const ClusterState& state,
                                                               NodeId node, ClusterTime now);

// Returns an alarm for each drained node with VMs whose migrations keep failing on every target.
[[nodiscard]] std::vector<Notice> drain_alarms(const ClusterState& state);

// Returns an entry for each open drain that has its result. That is `incomplete` if the command
// succeeds although VMs stay.
[[nodiscard]] std::vector<EndTask> plan_drains(const ClusterState& state, ClusterTime now);

}  // namespace clusterd
