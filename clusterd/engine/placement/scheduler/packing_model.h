// Translates a ClusterState into bin packing problems (packing.h), for placement and for the check
// of the failover reserve (reserve.h).
//
// The model numbers all nodes and VMs, and evaluates the constraints (fitness.h) only once for
// each kind of VM, that is, for all VMs with the same RuleKey. This makes it cheap to build a
// problem for each of many sets of failed nodes. The model does not refer to the state after
// construction.
#pragma once

#include <cstdint>
#include <limits>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/placement/packing/packing.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {

// The part of the model that depends only on the configuration, and can be reused between states.
struct PackingRules {
  using Index = std::uint32_t;

  explicit PackingRules(const Configuration& config);

  struct Vm {
    VmId id;
    std::string name;
    PackingSize need;
    std::uint32_t priority = 0;
    std::uint32_t kind = 0;
    bool may_stop = false;     // its whole affinity group is preemptible
    std::vector<Index> apart;  // anti-affinity, as sorted indices into `vms`
    std::optional<std::uint32_t> group;
    // The partners in `apart` that need another failure domain. `partition` indexes `labels`.
    std::vector<PackingSpread> spread;
  };

  std::vector<Vm> vms;                     // sorted by id
  std::vector<ResolvedVm> kinds;           // one VM for each distinct RuleKey
  std::vector<std::vector<Index>> groups;  // the affinity groups, each sorted
  std::vector<std::string> labels;         // the labels that `anti_affinity_by` names
};

enum class VmClass : std::uint8_t {
  guaranteed,   // should run, and may not be preempted
  preemptible,  // should run, and may be stopped to make room for a guaranteed VM
  stopping,     // preemptible and already being stopped, so its capacity counts as free
  fixed,        // uses capacity while it is active, and is neither preempted nor recovered
};

// Determines which nodes count as online, and how much memory they offer.
enum class ModelUse : std::uint8_t {
  plan,                 // the nodes that accept VMs now
  plan_outside_margin,  // the same, but each node keeps its memory margin (margin.h)
  // For the reserve: also the nodes that only wait for post_fence_delay to expire. The margin is
  // kept.
  proof,
};

struct ModelVm {
  VmId id;
  PackingSize need;     // its size at the next start, with that of QEMU if the margin is kept
  PackingSize counted;  // its size on its current nodes
  std::uint32_t priority = 0;
  VmClass vm_class = VmClass::fixed;
  std::uint32_t kind = 0;         // VMs of one kind have the same eligible nodes
  std::uint32_t relations = 0;    // an internal index; 0 if it has none
  std::vector<std::uint32_t> on;  // the nodes where it may be active or is planned, sorted
  // The nodes in `on` that it leaves, because they are lost or it is planned on another node.
  std::vector<std::uint32_t> vacating;
};

struct ModelNode {
  NodeId id;
  bool online = false;
  PackingSize offer;                       // the total capacity
  std::uint64_t degraded_memory = 0;       // the total memory in degraded mode
  PackingSize fixed;                       // used by guaranteed and fixed VMs
  std::vector<std::uint32_t> guaranteed;   // the guaranteed VMs that stay here, sorted
  std::vector<std::uint32_t> preemptible;  // sorted
};

// Bin i is node i of the model, and its occupants are the node's preemptible VMs in the same order.
struct VmPackingProblem {
  PackingProblem packing;
  std::vector<std::vector<std::uint32_t>> vms;  // the sorted VMs of each item
};

class PackingModel {
 public:
  using Index = std::uint32_t;

  // `planned` has the nodes on which VMs are about to start; it takes precedence over their
  // holders. `rules` must match the state's configuration. Takes O(VMs + nodes * kinds).
  PackingModel(const ClusterState& state, ClusterTime now, ModelUse use, const PackingRules& rules,
               const std::map<VmId, NodeId>& planned = {});
  PackingModel(const ClusterState& state, ClusterTime now, ModelUse use,
               const std::map<VmId, NodeId>& planned = {})
      : PackingModel(state, now, use, PackingRules(state.config), planned) {}

  // All nodes and VMs of the state, sorted by id.
  [[nodiscard]] const std::vector<ModelNode>& nodes() const { return nodes_; }
  [[nodiscard]] const std::vector<ModelVm>& vms() const { return vms_; }
  [[nodiscard]] std::optional<Index> node(NodeId id) const;
  [[nodiscard]] std::optional<Index> vm(const VmId& id) const;

  // Returns whether the node is online and allowed for the VM, ignoring affinity rules.
  [[nodiscard]] bool eligible(Index vm, Index node) const {
    return kinds_[vms_[vm].kind].allows[node] != 0;
  }
  [[nodiscard]] PackingSize room(Index node, Mode mode = Mode::normal) const;
  // Return the VM's anti-affinity partners, and its affinity group including itself. Both are
  // sorted.
  [[nodiscard]] const std::vector<Index>& apart(Index vm) const;
  [[nodiscard]] const std::vector<Index>& group(Index vm) const;
  // Returns the partners (`item` is a VM) that must be in another domain of partitions().
  [[nodiscard]] const std::vector<PackingSpread>& spread(Index vm) const {
    return relations_[vms_[vm].relations].spread;
  }
  // Returns the failure domain of each node, for each label that `anti_affinity_by` names.
  [[nodiscard]] const std::vector<std::vector<Index>>& partitions() const { return partitions_; }
  // Returns whether anti-affinity allows `vm` on `node` while `other` is on `other_node`.
  [[nodiscard]] bool separates(Index vm, Index node, Index other, Index other_node) const;

  // Returns the sorted guaranteed VMs that need a new node if the sorted nodes in `lost` fail.
  [[nodiscard]] std::vector<Index> displaced(const std::vector<Index>& lost) const;

  // Returns the problem of placing the sorted `vms` on the nodes that are not in `lost`. None of
  // these VMs may stay on a remaining node. All other VMs stay, unless they are preempted.
  [[nodiscard]] VmPackingProblem problem(const std::vector<Index>& vms,
                                         const std::vector<Index>& lost,
                                         Mode mode = Mode::normal) const;
  // Returns whether placing vms[i] on targets[i] solves problem(vms, lost). This is much cheaper
  // than building the problem.
  [[nodiscard]] bool holds(const std::vector<Index>& vms, const std::vector<Index>& targets,
                           const std::vector<Index>& lost) const;

  // These modify the model to try a change that might restore the reserve (remedy.h).
  void add_memory(Index node, std::uint64_t bytes) { nodes_[node].offer.memory += bytes; }
  // Precondition: the VM is on exactly one node, and stays there.
  void migrate(Index vm, Index to);

 private:
  struct Kind {
    std::vector<Index> nodes;          // sorted
    std::vector<std::uint8_t> allows;  // by node
  };
  struct Related {
    std::vector<Index> apart;
    Index group = kNone;
    std::vector<PackingSpread> spread = {};
  };
  // The nodes on which members of an affinity group stay. Its displaced members must go there.
  struct Anchor {
    bool any = false;
    std::vector<Index> nodes;  // sorted
  };
  static constexpr Index kNone = std::numeric_limits<Index>::max();

  void read_nodes(const ClusterState& state, const std::vector<PlacementNode>& hosts, ModelUse use);
  void read_partitions(const ClusterState& state, const PackingRules& rules);
  void read_kinds(const ClusterState& state, const std::vector<PlacementNode>& hosts,
                  NodePurpose purpose, const PackingRules& rules);
  // Returns a kind that allows the nodes of `kind`, except those that cannot start one VM.
  using NarrowedKinds = std::map<std::pair<Index, std::vector<NodeId>>, Index>;
  [[nodiscard]] Index kind_without(Index kind, const FlatSet<NodeId>& barred, NarrowedKinds& known);
  void read_vms(const ClusterState& state, const std::vector<PlacementNode>& hosts, ClusterTime now,
                ModelUse use, const PackingRules& rules, const std::map<VmId, NodeId>& planned);
  void read_places(const ClusterState& state, const VmState& vm, std::optional<Index> planned,
                   ModelVm& out) const;
  void read_relations(const PackingRules& rules, const std::vector<Index>& vm_of);
  void add_to_nodes(Index vm);
  void remove_from_nodes(Index vm);
  [[nodiscard]] bool is_lost(Index node, const std::vector<Index>& lost) const;
  [[nodiscard]] bool stays(const ModelVm& vm, const std::vector<Index>& lost) const;
  [[nodiscard]] Anchor anchor(Index group, const std::vector<Index>& vms,
                              const std::vector<Index>& lost) const;
  void create_items(VmPackingProblem& problem, const std::vector<Index>& vms,
                    const std::vector<Index>& lost) const;
  void constrain_item(VmPackingProblem& problem, Index item, const std::vector<Index>& vms,
                      const std::vector<Index>& lost) const;
  [[nodiscard]] bool is_domain_taken(Index vm, Index target, const std::vector<Index>& vms,
                                     const std::vector<Index>& lost) const;
  [[nodiscard]] bool satisfies_relations(Index vm, Index target, const std::vector<Index>& vms,
                                         const std::vector<Index>& targets,
                                         const std::vector<Index>& lost) const;

  std::vector<ModelNode> nodes_;
  std::vector<std::uint8_t> has_past_boots_;  // by node: one of its boots is lost or confirmed dead
  std::vector<ModelVm> vms_;
  std::vector<Kind> kinds_;
  std::vector<Related> relations_;  // element 0 is empty
  std::vector<std::vector<Index>> groups_;
  std::vector<std::vector<Index>> partitions_;
  const std::vector<Index> no_vms_;
};

}  // namespace clusterd
