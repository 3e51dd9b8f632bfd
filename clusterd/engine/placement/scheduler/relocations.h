// Plans which running VMs leave their node, and where they go. A relocation is either a live
// migration, or a stop followed by a start on another node.
//
// A VM relocates because its node is drained, an operator requested it, its original node is back
// (`failback: auto`), or its node has lost access to its disk (io_errors.h), or a condition of its
// node affects it (conditions.h), or its node is emptied after the loss of a storage (R38), or
// because it violates a placement rule (repairs.h). A relocation never preempts a VM and never
// relaxes a constraint.
#pragma once

#include <optional>
#include <variant>
#include <vector>

#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/model/state.h"

namespace clusterd {

// A way to repair a placement rule: these VMs migrate to this node, or else to the best one.
struct Gathering {
  std::vector<VmId> movers;
  std::optional<NodeId> to;
};

struct Relocation {
  VmId vm;
  NodeBoot from;
  Cause cause = Cause::maintenance;  // or any other cause of a migration, or io_error
  bool live = true;                  // false if the VM is stopped and started again
  // Waits means that the VM has a target, and waits for a migration slot or for a delay to end.
  std::variant<Chosen, Waits, NoCandidate> result;
  std::optional<VmId> room_for{};  // with Cause::make_room: the VM that waits for the room
  Gathering gathering{};           // for a repair without a target: what needs room
};

struct RelocationPlan {
  std::vector<Relocation> relocations;  // VMs with an operation in progress are omitted
  std::optional<ClusterTime> next;      // when the plan changes even if the state does not
};

// Returns the relocations with operator requests first, then by priority and size. The members of
// an affinity group go to the same node, one at a time. Every relocation leaves the room that
// `starts` reserves for a move by restart (restart_moves.h). Evacuations, repairs and failback also
// leave that of a guaranteed VM's recovery or restart, and a stop also that of any start that is
// due.
[[nodiscard]] RelocationPlan plan_relocations(const ClusterState& state, ClusterTime now,
                                              const std::vector<Placement>& starts = {});

// Returns why the VM cannot leave its node, whatever the target is. Precondition: the VM is active.
[[nodiscard]] std::optional<Notice> departure_blocker(const ClusterState& state, const VmId& vm);

// Returns whether a live migration of the VM has failed, so that another VM must not stay down
// until it has left. Precondition: the VM is in the state.
[[nodiscard]] bool has_failed_to_migrate(const ClusterState& state, const VmId& vm);

// Returns the target for migrating a VM: `to` if it is given and suitable, or else the best node.
// The constraints of a start apply, and a live migration also needs a compatible CPU. Precondition:
// the VM is active.
[[nodiscard]] std::variant<Chosen, NoCandidate> find_destination(const ClusterState& state,
                                                                 const VmId& vm,
                                                                 std::optional<NodeId> to,
                                                                 ClusterTime now);

// Like find_destination(), for a live migration within a plan. It reserves nothing, and the caller
// marks the members of the affinity group that leave. Each failed migration of the VM selects the
// next best target, in a cycle. Precondition: the VM can migrate live.
[[nodiscard]] std::variant<Chosen, NoCandidate> find_live_target(PlacementInput& input,
                                                                 const VmId& vm,
                                                                 std::optional<NodeId> to);

// Returns why the VM may not migrate to `to`, or nullopt. `apply` calls this for every migration
// (S4). It checks the same hard constraints as find_destination(), without scoring any node.
[[nodiscard]] std::optional<NoCandidate> check_destination(const ClusterState& state,
                                                           const VmId& vm, NodeId to,
                                                           ClusterTime now,
                                                           Cause cause = Cause::migrate_command);

}  // namespace clusterd
