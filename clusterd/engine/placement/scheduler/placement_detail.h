// The internals of placement. Only placement.cc and placement_detail.cc include this header.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "clusterd/engine/placement/scheduler/placement.h"

namespace clusterd {

// One VM that needs a node.
struct PlacementRequest {
  StartDemand demand;
  const VmState* state = nullptr;
  ResolvedVm rules;
  const VmRelations* relations = nullptr;
  std::optional<NodeId> lost_holder;  // the lost node that still holds the VM
  bool companion = false;             // not requested, but its affinity group needs room for it
  bool guaranteed = true;
  FlatSet<NodeId> shunned{};  // the nodes that the VM will avoid once its stop has ended
};

// The unit of placement: a single VM, or the waiting members of an affinity group. The most
// important member comes first, and its preferences apply to the whole group.
struct PlacementGroup {
  std::vector<PlacementRequest> members;
  Demand need;
  std::optional<Notice> impossible;  // set if the rules contradict each other

  [[nodiscard]] bool guaranteed() const { return members.front().guaranteed; }
  // Returns whether all members ran before, which allows degraded mode.
  [[nodiscard]] bool ran_before() const;
};

// These apply the functions of start_retry.h to a group. A node is excluded only if it is excluded
// for all requested members, so that one broken VM does not keep the others down.
[[nodiscard]] std::optional<Exclusion> start_exclusion(const PlacementInput& input,
                                                       const PlacementGroup& group, NodeId node,
                                                       Detail detail);
[[nodiscard]] std::uint64_t retry_rank(const PlacementInput& input, const PlacementGroup& group,
                                       NodeId node);
[[nodiscard]] bool may_preempt_on(const PlacementInput& input, const PlacementGroup& group,
                                  NodeId node);
// Returns the indices of `groups` in the order in which they get the slots of
// parallel_starts_per_node. Retries come last and take turns, so that they starve no other start.
[[nodiscard]] std::vector<std::size_t> start_order(const std::vector<PlacementGroup>& groups);

struct SearchResult {
  std::vector<std::optional<NodeId>> node_of;     // by group; nullopt if it is unplaced
  std::map<NodeId, std::vector<VmId>> preempted;  // each list is sorted
};

// Places the groups by exact search. They are sorted by importance and have no capacity reserved
// yet. A group is skipped if it does not fit together with the earlier ones. `taken` has the VMs
// that the plan has already placed, which stay. Returns nullopt if the work limit `steps`
// (packing.h) is reached.
[[nodiscard]] std::optional<SearchResult> search_placement(
    const PlacementInput& input, const std::vector<const PlacementGroup*>& groups, Mode mode,
    std::uint64_t steps, const std::map<VmId, NodeId>& taken);

// Returns the capacity that the VM needs on the node on which it is placed for `cause`. A guest
// that migrates live keeps its size, even if its declaration has become smaller. Cannot fail.
[[nodiscard]] Resources size_on_target(const VmState& vm, const ResolvedVm& rules, Cause cause);

}  // namespace clusterd
