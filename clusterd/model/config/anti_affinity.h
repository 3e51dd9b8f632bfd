// Determines whether items (VMs or affinity groups) can be assigned to nodes without violating
// their anti-affinity rules.
//
// Capacity is ignored: an item either can use a node or cannot. This is list colouring, which is
// NP-hard, so the search has a step limit. Every reported set is certainly unsatisfiable, but a set
// can be missed when the limit is reached.
//
// Sources: Hall 1935 (a clique with fewer nodes than items is unsatisfiable); Vizing 1976 and
// Erdos, Rubin, Taylor 1979 (an item with more nodes than neighbours can be ignored).
#pragma once

#include <cstdint>
#include <vector>

namespace clusterd {

struct AntiAffinityItem {
  std::vector<std::uint32_t> nodes;  // the nodes that the item can use, ascending
  // items that must not share its node, ascending; symmetric
  std::vector<std::uint32_t> neighbours;
};

// The default step limit, which takes some tens of milliseconds.
constexpr std::uint64_t kAntiAffinitySteps = 1'000'000;

// Returns disjoint sets of items, each in ascending order, that cannot be assigned to distinct
// nodes regardless of all other items. An item without nodes is a set by itself. The result is
// deterministic, even if the search reaches `limit`.
[[nodiscard]] std::vector<std::vector<std::uint32_t>> unsatisfiable_sets(
    const std::vector<AntiAffinityItem>& items, std::uint64_t limit = kAntiAffinitySteps);

}  // namespace clusterd
