// The constraints on a node as a whole, on its capacity, and between VMs. fitness.h has the checks
// of one node for one VM.
//
// Both placement and `apply` (engine/log/apply.h) call these checks, so they must stay cheap and
// free of heuristics. That the VM is not active elsewhere (R5) is checked by `apply`, not here.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/engine/vm/constraints/capacity.h"
#include "clusterd/model/config/relations.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {

enum class ExclusionKind : std::uint8_t {
  lost,              // out of the Corosync membership and not confirmed dead
  offline,           // shut down cleanly
  daemon_down,       // a Corosync member without a daemon (R22)
  not_a_member,      // confirmed dead, shutting down, or never seen
  fenced_but_alive,  // a member whose current boot is confirmed dead (R16)
  not_synced,
  inventory,   // has not reported all of its domains (R10)
  undeclared,  // the node or the VM is not in the configuration
  fencing,     // is being fenced (R19)
  settling,    // was fenced less than post_fence_delay ago
  maintenance,
  hypervisor,  // reports that it cannot run VMs
  requires_,   // lacks a storage or a network
  allow,
  avoid,
  exclusive,  // accepts only VMs that list it in `allow`, or none because it is a quorum node
  node_selector,
  machine,  // lacks the machine type
  cpu,      // cannot provide the domain's CPU
  anti_affinity,
  affinity,
  memory,
  vcpus,
  not_ready,     // lacks a resource of the VM, or has other storage than the VM last ran on (R33)
  start_failed,  // a start failed, and its retry is not due yet (start_retry.h)
  migration,     // the source of a relocation, not its target, or has a stale copy of the VM
};

// Whether an exclusion gets a notice. A notice allocates memory and a plan checks thousands of
// candidates, so notices are only created for results that will be shown.
enum class Detail : std::uint8_t { omit, full };

// The reason why a node cannot accept a VM.
struct Exclusion {
  NodeId node;
  ExclusionKind kind = ExclusionKind::not_a_member;
  std::optional<Notice> detail;  // may be absent with Detail::omit

  friend bool operator==(const Exclusion&, const Exclusion&) = default;
};

// Returns an exclusion, and calls `make_notice` only if the detail is needed.
template <class MakeNotice>
[[nodiscard]] Exclusion exclude(NodeId node, ExclusionKind kind, Detail detail,
                                MakeNotice make_notice) {
  if (detail == Detail::omit) return {node, kind, std::nullopt};
  return {node, kind, make_notice()};
}

// Returns the reason, without the node's name. Precondition: it was not created with Detail::omit.
[[nodiscard]] Notice describe(const Exclusion& exclusion);

// Each of the following checks returns the first violated constraint, or nullopt if there is none.

// Checks whether the node accepts any VMs.
[[nodiscard]] std::optional<Exclusion> node_exclusion(const ClusterState& state, NodeId node,
                                                      ClusterTime now);

// The attributes of a VM that its placement rules and its hardware consist of. VMs with equal keys
// have the same result in those checks. The configuration must outlive the key.
class RuleKey {
 public:
  RuleKey(const Configuration& config, const VmDeclaration& vm);
  [[nodiscard]] bool operator<(const RuleKey& other) const;

 private:
  const std::set<std::string>* requires_ = nullptr;  // null if empty
  const PlacementRules* placement_ = nullptr;
  const DomainFacts* domain_;
  const std::set<std::string>* cpu_features_;
  std::uint32_t address_bits_;
};

// Checks whether the node has enough free memory and vCPUs.
[[nodiscard]] std::optional<Exclusion> room_exclusion(NodeId node, const NodeCapacity& capacity,
                                                      const Demand& need, Detail detail,
                                                      Mode mode = Mode::normal);

// Returns whether the VM may be stopped to make room for a guaranteed VM. This requires that it and
// its whole affinity group are declared preemptible.
[[nodiscard]] bool is_preemptible(const ClusterState& state, const Relations& relations,
                                  const VmId& vm);

// Returns the mode for the VM's next start: degraded for a recovery or restart of a guaranteed VM.
[[nodiscard]] Mode mode_of(const ClusterState& state, const Relations& relations, const VmId& vm);

// The nodes of all VMs for the purpose of affinity rules: the current holders, overlaid with the
// decisions of the plan that is being computed.
class Assignments {
 public:
  explicit Assignments(const ClusterState& state) : state_(state) {}

  void put(const VmId& vm, NodeId node) { planned_[vm] = node; }
  void forget(const VmId& vm) { planned_.erase(vm); }
  // Marks the VM as leaving its node: stays_on() is empty for it until put() assigns a new node.
  void leaves(const VmId& vm) { leaving_.insert(vm); }
  // Undoes leaves().
  void stays(const VmId& vm) { leaving_.erase(vm); }
  [[nodiscard]] bool is_planned(const VmId& vm) const { return planned_.count(vm) != 0; }
  // Returns whether the VM is planned on the node or may be active on it.
  [[nodiscard]] bool on(const VmId& vm, NodeId node) const;
  // Returns the planned node if there is one, and otherwise all holders that are not lost. The
  // result is empty if only lost nodes hold the VM, because it will be recovered elsewhere.
  [[nodiscard]] std::vector<NodeId> stays_on(const VmId& vm) const;

 private:
  const ClusterState& state_;
  std::map<VmId, NodeId> planned_;
  std::set<VmId> leaving_;
};

// Returns whether the two nodes are the same, or have the same value of the label.
[[nodiscard]] bool in_same_domain(const ClusterState& state, const std::string& label, NodeId a,
                                  NodeId b);

// Checks affinity and anti-affinity, also between failure domains.
// If an affinity group is already split over several nodes, for
// example because it was declared later, each of these nodes is accepted.
[[nodiscard]] std::optional<Exclusion> relation_exclusion(const ClusterState& state,
                                                          const VmRelations& relations,
                                                          const Assignments& assignments,
                                                          const VmId& vm, NodeId node,
                                                          Detail detail);

// Returns whether the node accepts no VMs only because it is drained, and another member of the
// VM's affinity group still runs there. The VM may then start on it: the node is not empty in any
// case, and the VM cannot run apart from its group.
[[nodiscard]] bool may_join_drained_group(const ClusterState& state, const VmRelations& relations,
                                          const VmId& vm, NodeId node, ClusterTime now);

// ---- soft rules, which placement and rebalancing weigh ------------------------------------------

// Returns how many preferred affinities and anti-affinities the VM would violate on the node. A
// partner that is on no node does not count.
[[nodiscard]] std::uint64_t violated_preferences(const VmRelations& relations,
                                                 const Assignments& assignments, NodeId node);
// Returns the position of the node's tier in `prefer.nodes`, or the number of tiers if it is
// absent.
[[nodiscard]] std::uint64_t prefer_rank(const PlacementRules& rules, const std::string& node);
// Returns whether the VM avoids the node because it recently failed there too often.
[[nodiscard]] bool avoids(const VmState& vm, NodeId node, ClusterTime now);

// Returns the `start_after` dependency that the VM has to wait for. Returns nullopt if all of them
// are up or not meant to run, or if start_after_timeout has passed since `since`, the time at which
// the VM could first have started.
[[nodiscard]] std::optional<Notice> start_after_blocker(const ClusterState& state, const VmId& vm,
                                                        ClusterTime since, ClusterTime now);

}  // namespace clusterd
