// Verifies a result of pack() against its problem, independently of the solver.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "clusterd/engine/placement/packing/packing.h"

namespace clusterd::test {

enum class PackingFault : std::uint8_t {
  none,
  not_solved,
  item_missing,
  bin_missing,
  ineligible_bin,
  item_conflict,      // two items that must be apart share a bin
  occupant_conflict,  // an occupant that conflicts with an item is not evicted
  overfull,
};

// Returns the first rule that the result violates.
inline PackingFault packing_fault(const PackingProblem& problem, const PackingResult& result) {
  const auto contains = [](const std::vector<std::uint32_t>& list, std::uint32_t value) {
    return std::ranges::find(list, value) != list.end();
  };
  if (result.status != PackingStatus::fits) return PackingFault::not_solved;
  if (result.bin_of.size() != problem.items.size()) return PackingFault::item_missing;
  if (result.evicted.size() != problem.bins.size()) return PackingFault::bin_missing;
  std::vector<PackingSize> load(problem.bins.size());
  for (std::uint32_t i = 0; i < problem.items.size(); ++i) {
    const std::uint32_t bin = result.bin_of[i];
    if (!contains(problem.items[i].bins, bin)) return PackingFault::ineligible_bin;
    load[bin] = load[bin] + problem.items[i].size;
    for (const std::uint32_t other : problem.items[i].apart) {
      if (result.bin_of[other] == bin) return PackingFault::item_conflict;
    }
    for (const PackingConflict& conflict : problem.items[i].conflicts) {
      if (conflict.bin != bin || contains(result.evicted[bin], conflict.occupant)) continue;
      return PackingFault::occupant_conflict;
    }
  }
  for (std::uint32_t bin = 0; bin < problem.bins.size(); ++bin) {
    // A bin that the result does not touch may remain overfull.
    if (!contains(result.bin_of, bin) && result.evicted[bin].empty()) continue;
    const std::vector<PackingOccupant>& occupants = problem.bins[bin].occupants;
    for (std::uint32_t i = 0; i < occupants.size(); ++i) {
      if (!contains(result.evicted[bin], i)) load[bin] = load[bin] + occupants[i].size;
    }
    if (!load[bin].fits_in(problem.bins[bin].room)) return PackingFault::overfull;
  }
  return PackingFault::none;
}

}  // namespace clusterd::test
