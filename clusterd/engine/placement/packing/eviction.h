// Selects the occupants to evict from one bin so that a new load fits.
//
// This is a covering knapsack problem in two dimensions. It is solved by iterative deepening: a
// depth-first search tries all subsets of one size, beginning with a lower bound and increasing it
// by one. The search is bounded, and the result states whether it is optimal.
#pragma once

#include <cstdint>
#include <vector>

#include "clusterd/engine/placement/packing/packing.h"

namespace clusterd {

// Returns by how much `a` exceeds `b` in each dimension, or 0.
[[nodiscard]] PackingSize excess(const PackingSize& a, const PackingSize& b);

class Eviction {
 public:
  explicit Eviction(const PackingBin& bin);

  struct Selection {
    std::vector<std::uint32_t> evicted;  // sorted
    PackingCost cost;
    bool fewest = true;    // proven: no smaller set is enough
    bool cheapest = true;  // proven: no set of the same size costs less
  };

  // Returns the least number of evictions that makes room for `load`. It includes the sorted
  // occupants in `forced`, which are evicted in any case. Clears `exact` if the work limit was
  // reached, so that the number may be too high. Precondition: the load fits into the empty bin.
  [[nodiscard]] std::uint64_t fewest(const PackingSize& load,
                                     const std::vector<std::uint32_t>& forced, bool& exact) const;
  // Returns the cheapest among the smallest sets. The arguments are those of fewest().
  [[nodiscard]] Selection cheapest(const PackingSize& load,
                                   const std::vector<std::uint32_t>& forced) const;

 private:
  struct Search;

  [[nodiscard]] PackingSize deficit(const PackingSize& load,
                                    const std::vector<std::uint32_t>& forced) const;
  // Returns a lower bound on the number of evictions in addition to `forced`.
  [[nodiscard]] std::uint64_t bound(const PackingSize& deficit,
                                    const std::vector<std::uint32_t>& forced) const;

  const PackingBin& bin_;
  std::vector<std::uint32_t> by_memory_;  // occupants, largest first
  std::vector<std::uint32_t> by_vcpus_;
  std::vector<std::uint32_t> by_price_;  // cheapest first
};

}  // namespace clusterd
