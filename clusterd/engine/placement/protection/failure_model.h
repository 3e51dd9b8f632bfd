// FailureModel: whether the cluster could still act if a set of nodes failed now. It covers quorum,
// fencing and clusterd's own conditions for starting VMs; capacity is the subject of reserve.h.
//
// The model evaluates the engine's own rules (update_authority, fence_blocker,
// is_watchdog_expiry_confirmed) on a reduced copy of the state. Only reports use it
// (docs/design/placement.md#the-reported-reserve).
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/model/api/recovery_limit.h"
#include "clusterd/model/state.h"

namespace clusterd {

// A condition that prevents a recovery.
struct Blocker {
  LimitCause cause = LimitCause::no_placement;
  std::optional<NodeId> node = {};  // the node that cannot be fenced, if the cause has one
  friend bool operator==(const Blocker&, const Blocker&) = default;
};

// The consequences of the failure of one set of nodes.
struct FailureOutcome {
  std::optional<Blocker> halted;            // why no VM would be started anywhere
  FlatMap<NodeId, LimitCause> unconfirmed;  // failed nodes that would not be confirmed dead
  FlatSet<NodeId> without_quorum;           // survivors that would lose their quorum
};

class FailureModel {
 public:
  // `quorate`: whether the reporting node has quorum. If it has none, `state` may be outdated and
  // every failure is reported as halted. O(VMs + nodes); keeps no reference to `state`.
  FailureModel(const ClusterState& state, ClusterTime now, bool quorate = true,
               HostFailure failure = HostFailure::crash);

  // Returns what follows if `down` fail at the same time. Unknown and dead nodes are ignored.
  // O(nodes * size of `down`). Cannot fail.
  [[nodiscard]] FailureOutcome outcome(const FlatSet<NodeId>& down) const;

  // Returns why the failure of `down` might leave a VM unrecovered, or nullopt if it cannot. This
  // is stricter than outcome() in two cases. Every survivor must keep its quorum, because the
  // reserve counts on the capacity of all of them. An empty node must be fenceable if it could
  // receive VMs from another node of the set that fails just before it.
  [[nodiscard]] std::optional<Blocker> blocker(const FlatSet<NodeId>& down) const;

  // Returns whether the node has a VM that should run, or may receive one.
  [[nodiscard]] bool hosts_vms(NodeId id) const {
    return nodes_.at(id).protects || nodes_.at(id).takes_vms;
  }

  // Returns the nodes of Corosync's ring, in groups whose members are interchangeable in blocker().
  [[nodiscard]] std::vector<std::vector<NodeId>> equivalent_nodes() const;

 private:
  struct Node {
    VoteStatus votes;
    bool in_ring = false;
    bool acts = false;       // it is synced and has quorum
    bool holds_vms = false;  // a VM may be active there
    bool protects = false;   // one of those VMs should run
    bool takes_vms = false;  // a recovery may place VMs there
    bool by_device = false;  // some other member can fence it
    bool by_watchdog = false;
    // Its watchdog resets it unless half of this many nodes acknowledge its pings (R20). 0 if no
    // watchdog is armed.
    std::uint32_t lease_nodes = 0;
    FlatSet<NodeId> cannot_fence;  // members that do not reach its devices, although others do
    friend bool operator==(const Node&, const Node&) = default;
  };

  void add_node(const ClusterState& state, NodeId id, HostFailure failure);
  void remove_nodes(ClusterState& after, const FlatSet<NodeId>& down) const;
  [[nodiscard]] FlatSet<NodeId> quorate_survivors(ClusterState& after,
                                                  FailureOutcome& outcome) const;
  void confirm_deaths(ClusterState& after, const FlatSet<NodeId>& executors,
                      FailureOutcome& outcome) const;

  ClusterState reduced_;  // without VMs and history
  FlatMap<NodeId, Node> nodes_;
  bool quorate_;
};

}  // namespace clusterd
