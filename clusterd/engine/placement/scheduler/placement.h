// Chooses the node on which a VM starts. The result is deterministic and does not depend on the
// order of the input.
//
// Placement filters the nodes by the hard constraints (fitness.h), and ranks the remaining ones
// by a lexicographic integer score. Ties go to the lowest node id. Placement only proposes: `apply`
// checks again that the VM cannot be active elsewhere (R5) and that the constraints are met.
#pragma once

#include <optional>
#include <variant>
#include <vector>

#include "clusterd/engine/vm/constraints/fitness.h"

namespace clusterd {

// The nodes on which a VM would take the room that is being made for another one (make_room.h).
struct KeptNodes {
  std::string vm;  // the name of the other VM
  FlatSet<NodeId> nodes;
};

// A request to start a VM. The caller has verified that the VM cannot be active on any node.
struct StartDemand {
  VmId vm;
  Cause cause = Cause::desired;
  // A node to try first, for example for a restart in place. Hard constraints still apply.
  std::optional<NodeId> stay_on;
  // If set, capacity is reserved for the VM, but the VM does not start yet.
  std::optional<Notice> wait_reason;
  KeptNodes kept{};
  NodePurpose purpose = NodePurpose::start;  // or a migration, if the demand is for a relocation
};

struct Chosen {
  NodeId node;
  friend bool operator==(const Chosen&, const Chosen&) = default;
};

enum class WaitKind : std::uint8_t {
  fencing,      // the VM's node is lost and not confirmed dead (R27)
  start_limit,  // parallel_starts_per_node
  delayed,      // StartDemand::wait_reason, or a retry that is not due
  preemption,   // other VMs must be stopped first
  room,         // other VMs must migrate first; the VM does not fit yet, and must not be counted
};

// Capacity is reserved for the VM on `node`, but the VM may not start yet.
struct Waits {
  NodeId node;
  WaitKind kind = WaitKind::fencing;
  Notice reason;
  std::vector<VmId> preempts;  // the VMs to preempt that are not stopping yet, sorted
  friend bool operator==(const Waits&, const Waits&) = default;
};

struct NoCandidate {
  std::optional<Notice> reason;     // set if the cause is the VM itself and not the nodes
  std::vector<Exclusion> excluded;  // otherwise, the reason for each node, sorted by node
  friend bool operator==(const NoCandidate&, const NoCandidate&) = default;
};

// Returns the VM's own reason, or else a notice that lists the reason for each node.
[[nodiscard]] Notice describe(const ClusterState& state, const NoCandidate& none);

struct Placement {
  VmId vm;
  Cause cause = Cause::desired;
  std::variant<Chosen, Waits, NoCandidate> result;
  // Set if the VM is tried on a node whose checks have failed: why no other node can take it.
  std::optional<NoCandidate> doubtful{};
  friend bool operator==(const Placement&, const Placement&) = default;
};

// Returns the node on which the VM fits, now or after a wait, without any migration to make room.
[[nodiscard]] inline std::optional<NodeId> direct_node(
    const std::variant<Chosen, Waits, NoCandidate>& result) {
  if (const auto* chosen = std::get_if<Chosen>(&result)) return chosen->node;
  const auto* waits = std::get_if<Waits>(&result);
  if (waits == nullptr || waits->kind == WaitKind::room) return std::nullopt;
  return waits->node;
}

// Places all demands together. Of several demands for one VM, the first one counts.
//
// VMs that should run and may be active only on lost nodes are placed without a demand. Capacity is
// reserved for them, so that a new start cannot take the spare node while fencing is in progress
// (R27). They are returned as Waits or NoCandidate, with Cause::node_lost.
//
// VMs are placed in this order:
// 1. Guaranteed VMs before preemptible ones.
// 2. Recoveries and restarts before new starts (Cause::desired), regardless of priority, because
//    users already depend on the service.
// 3. Higher priority, then more memory, then lower VM id.
// An affinity group is placed as a unit on a node that fits all members that should run. Once one
// member has a node, the others follow it individually.
//
// Recoveries that the greedy pass puts into the margin of a node (margin.h) are placed again by an
// exact search, if they all fit outside it. No VM is preempted for the margin.
//
// The first pass is greedy: each VM takes the best node that is left. If this leaves a guaranteed
// VM unplaced, an exact search (packing.h) places all guaranteed VMs again and may preempt others.
// If they still do not all fit, they are taken in the above order, and a VM is skipped if it does
// not fit together with the earlier ones. Recoveries and restarts that remain unplaced may then use
// degraded mode (capacity.h).
// VMs that are still unplaced are finally tried on nodes whose checks have failed (R33).
//
// Returns the undeclared VMs first, then the others in the above order, except that retries of
// failed starts come last (start_retry.h). With Detail::omit, a NoCandidate lists no nodes. The
// greedy pass takes O(VMs + demands * nodes).
[[nodiscard]] std::vector<Placement> plan_starts(const ClusterState& state,
                                                 const std::vector<StartDemand>& demands,
                                                 ClusterTime now, Detail detail = Detail::full);

// Returns true if the VM's start has failed on every node that can take it and no error is
// transient, so that only retries with a back-off remain (start_retry.h). `planned` is the VM's
// entry in the current plan, or nullptr if it has none.
[[nodiscard]] bool starts_exhausted(const ClusterState& state, const VmState& vm,
                                    const Placement* planned, ClusterTime now);

// The working data of one plan. The state must outlive it and must not change.
struct PlacementInput {
  PlacementInput(const ClusterState& cluster, ClusterTime time);

  // Assigns the VM to the node, for both capacity and affinity rules.
  void take(const VmId& vm, const Resources& size, NodeId node);
  // Undoes take().
  void give_back(const VmId& vm, const Resources& size, NodeId node);

  const ClusterState& state;
  ClusterTime now;
  Capacity capacity;
  Relations relations;
  Assignments assignments;
  std::vector<PlacementNode> nodes;  // sorted by id
  Fit tolerated = Fit::avoid;        // a node with a worse result is not used
};

// Chooses a node for a single VM, without reserving capacity and ignoring `wait_reason`.
[[nodiscard]] std::variant<Chosen, NoCandidate> place(const PlacementInput& input,
                                                      const StartDemand& demand);
// Returns the hard constraint that place() would find violated on `node`, or nullopt. It does not
// score or search, so `apply` may use it (R27).
[[nodiscard]] std::optional<NoCandidate> check_place(const PlacementInput& input,
                                                     const StartDemand& demand, NodeId node);

}  // namespace clusterd
