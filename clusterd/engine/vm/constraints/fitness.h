// Decides whether a node is fit for a VM and a purpose. fitness.cc has one table with a row for
// each check and a column for each purpose, which docs/design/placement.md reproduces. No
// other module combines these checks itself (docs/design/placement.md#node-checks).
//
// The table has the checks that concern one VM and one node. Affinity and free capacity also depend
// on the other VMs of a plan, so the planners add those (constraints.h).
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "clusterd/engine/vm/constraints/constraints.h"

namespace clusterd {

enum class NodePurpose : std::uint8_t {
  start,               // runs the guest from its boot
  required_migration,  // is the target of a drain, an evacuation, a repair or `vm migrate`
  optional_migration,  // is the target of a failback, of balancing or of making room
  reserve,             // counts as capacity for a failover
  standby,             // is reported as a failover target, with the results of its checks
  restore,             // writes the disks from a restore point
  read,                // reads the disks of the stopped VM for a backup
  send,                // reads them for another site
  receive,             // is the receiving node of the VM's recovery plan
  test,                // boots a copy from a restore point
  open,                // has been chosen already, and uses the disks now
  secondary,           // runs the secondary of a fault-tolerant VM
  // These are work without a VM.
  volume,      // writes a new volume
  repository,  // runs a job on a backup repository
};
inline constexpr std::size_t kPurposes = static_cast<std::size_t>(NodePurpose::repository) + 1;

// Returns the purpose of the target to which a VM moves for `cause`. Unless `live`, the VM is
// stopped and started again.
[[nodiscard]] NodePurpose purpose_of_move(Cause cause, bool live);

// From the best to the worst. `apply` may act only on `excluded`, because the other results are
// preferences, which may change without a feature level (R2, R6).
enum class Fit : std::uint8_t {
  fit,
  avoid,        // the node ranks after those that are fit
  last_resort,  // the node is used only if no other one can be
  excluded,
};

using CheckSet = std::uint64_t;  // a bit for each row of the table

// The data of one node that is the same for all VMs, and is therefore looked up only once.
struct PlacementNode {
  // Precondition: the node is in the state, which must outlive this object.
  PlacementNode(const ClusterState& cluster, NodeId node, ClusterTime time);

  NodeId id;
  ClusterTime now;
  const NodeState* state;
  const NodeDeclaration* declaration;  // null if the node is undeclared
  std::optional<Exclusion> excluded;   // set if the node accepts no VMs; a planner may change it
  CheckSet checks = 0;                 // those that can fail on this node
};

// Returns all nodes of the state, sorted by id.
[[nodiscard]] std::vector<PlacementNode> placement_nodes(const ClusterState& state,
                                                         ClusterTime now);

// The data of one VM that is the same for all nodes. The arguments must outlive this object.
class PlacementVm {
 public:
  // Precondition: the VM is declared. `settings` saves resolving them again. `from` is the source
  // of a migration, by default the node on which the VM is active.
  PlacementVm(const ClusterState& cluster, const VmState& vm, const ResolvedVm* settings = nullptr,
              std::optional<NodeId> from = std::nullopt);
  // Stands for all VMs with the RuleKey of `settings`. Only the checks of the rules and of the node
  // apply to it; unfit_nodes() has the others.
  PlacementVm(const ClusterState& cluster, const ResolvedVm& settings);
  // Stands for work without a VM. Only the checks of the node itself apply to it.
  explicit PlacementVm(const ClusterState& cluster);

  [[nodiscard]] const ClusterState& cluster() const { return *cluster_; }
  [[nodiscard]] const VmState& state() const { return *state_; }
  [[nodiscard]] const ResolvedVm& rules() const;
  // Returns the source of a migration, or nullopt if the VM is not active.
  [[nodiscard]] std::optional<NodeId> source() const;
  // Returns whether only some nodes can have its storage.
  [[nodiscard]] bool has_limited_storage() const { return has_limited_storage_; }
  [[nodiscard]] CheckSet checks() const { return checks_; }

 private:
  const ClusterState* cluster_;
  const VmState* state_ = nullptr;
  const ResolvedVm* rules_ = nullptr;
  mutable std::optional<ResolvedVm> resolved_;  // filled on demand if `rules_` is null
  std::optional<NodeId> source_;
  bool has_limited_storage_ = false;
  CheckSet checks_ = 0;  // those that can fail for this VM
};

struct Fitness {
  Fit fit = Fit::fit;
  // Orders the nodes that are not excluded; smaller is better. `fit` is its most significant part,
  // and an earlier row outweighs all later ones. The ranks of several VMs combine with `|`.
  std::uint64_t rank = 0;
  std::optional<Exclusion> reason{};  // of the first check with the result `fit`, unless it is fit
};

// Returns the worst result of all checks. Those whose result would be `tolerated` or better are
// skipped. Cannot fail.
[[nodiscard]] Fitness fitness(const PlacementVm& vm, const PlacementNode& node, NodePurpose purpose,
                              Detail detail, Fit tolerated = Fit::fit);

// Like fitness(), for the purpose of work without a VM. Precondition: the node is in the state.
[[nodiscard]] Fitness fitness_without_vm(const ClusterState& state, NodeId node, ClusterTime now,
                                         NodePurpose purpose, Detail detail);

// Returns why the node is excluded at state.time, or nullopt. It ignores all preferences, so
// `apply` may call it. Precondition: the VM is declared, and the node is in the state.
[[nodiscard]] std::optional<Exclusion> hard_exclusion(const ClusterState& state, const VmState& vm,
                                                      NodeId node, NodePurpose purpose);

// Returns the checks that can fail on at least one of the nodes.
[[nodiscard]] CheckSet checks_of_any(std::span<const PlacementNode> nodes);

// Returns the nodes whose result is worse than `tolerated`, in the checks that VMs with equal
// RuleKey do not share. `possible` is checks_of_any(nodes), which a caller computes once for all
// VMs: if neither the VM nor any node has a problem, no node is visited.
[[nodiscard]] FlatSet<NodeId> unfit_nodes(const PlacementVm& vm,
                                          std::span<const PlacementNode> nodes, CheckSet possible,
                                          NodePurpose purpose, Fit tolerated);

// Returns the first constraint that a guest on `node` would violate, or nullopt: a result of the
// table that is worse than `tolerated`, then affinity, then capacity. `apply` calls this for every
// start, so that a wrong plan cannot break a constraint (S4). The VM and the node may be unknown.
// A drain does not forbid a start that may_join_drained_group() allows.
[[nodiscard]] std::optional<Exclusion> check_constraints(const ClusterState& state, const VmId& vm,
                                                         NodeId node, ClusterTime now,
                                                         NodePurpose purpose = NodePurpose::start,
                                                         Fit tolerated = Fit::last_resort);

// Returns why no synced member may read the disks of a declared, stopped VM, or nullopt if one may.
[[nodiscard]] std::optional<Notice> disk_copy_blocker(const ClusterState& state, const VmState& vm);

// Returns whether a synced member is fit for work with the disks of any VM: it is neither drained
// nor leaving, and has no problem.
[[nodiscard]] bool is_fit_for_disk_work(const ClusterState& state, NodeId node);

// The result of one failed check for each purpose, as the documentation must show it.
struct FitnessRow {
  std::string_view problem;
  std::array<Fit, kPurposes> results;
};
[[nodiscard]] std::vector<FitnessRow> fitness_table();

}  // namespace clusterd
