// The parts of placement: who travels together, and the exact search for a place for all. Only
// placement*.cc includes this.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/placement.h"

namespace clusterd::placement_detail {

// A VM on its way to a node.
struct Traveller {
  StartDemand demand;
  const VmState* state = nullptr;
  ResolvedVm rules;
  const VmRelations* relations = nullptr;
  std::string reserved_for;  // not empty: the lost host that still holds it
  bool companion = false;    // nobody asked for it now, but its group needs room for it
  bool guaranteed = true;
};

// What goes to one node as one: a VM, or the waiting members of a together_with group. The most
// important one is in front and speaks for all in matters of taste.
struct Party {
  std::vector<Traveller> members;
  Need need;
  std::string impossible;  // not empty: no node can ever take it

  [[nodiscard]] bool guaranteed() const { return members.front().guaranteed; }
  // Everybody in it ran before: in need it may have memory in degraded mode.
  [[nodiscard]] bool ran_before() const;
};

// The functions of start_retry.h with the same names, for a whole party.
[[nodiscard]] std::optional<Exclusion> start_exclusion(const PlacementInput& input,
                                                       const Party& party, NodeId node,
                                                       Detail detail);
[[nodiscard]] std::uint64_t retry_rank(const PlacementInput& input, const Party& party,
                                       NodeId node);
[[nodiscard]] bool may_preempt_on(const PlacementInput& input, const Party& party, NodeId node);
// Returns the indexes of `parties` in the order in which they get the slots of
// parallel_starts_per_node. Retries come last and take turns, so that they starve no other start.
[[nodiscard]] std::vector<std::size_t> start_order(const std::vector<Party>& parties);

struct Found {
  std::vector<std::optional<NodeId>> node_of;  // of every party; nullopt: no place
  std::map<NodeId, std::vector<VmId>> leave;   // who makes room; ascending
};

// Places for the parties, which come most important first, of which none has been taken yet: for
// all if there are any, else for each as long as all before it keep theirs. nullopt: not decided
// within `steps` of packing.h. `taken`: where the plan has put others, who stay there.
[[nodiscard]] std::optional<Found> search(const PlacementInput& input,
                                          const std::vector<const Party*>& parties, Mode mode,
                                          std::uint64_t steps,
                                          const std::map<VmId, NodeId>& taken);

}  // namespace clusterd::placement_detail
