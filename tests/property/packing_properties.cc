// Compares pack() with an exhaustive search on small random problems.
#include "clusterd/engine/placement/packing/packing.h"

#include <algorithm>
#include <numeric>

#include "clusterd/base/prng.h"
#include "tests/support/cases.h"
#include "tests/support/catch.h"
#include "tests/support/packing_check.h"

namespace packing_properties_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;
using Index = std::uint32_t;

// Small sizes produce many exactly filled bins and many ties.
PackingProblem random_problem(Prng& prng) {
  PackingProblem problem;
  const std::uint64_t bins = 1 + prng.below(5);
  const std::uint64_t items = 1 + prng.below(prng.chance(200) ? 9 : 6);
  const std::uint64_t largest = 2 + prng.below(8);
  const bool processors_matter = prng.chance(400);
  const auto size = [&] {
    return PackingSize{1 + prng.below(largest), processors_matter ? 1 + prng.below(3) : 1};
  };
  for (std::uint64_t i = 0; i < items; ++i) {
    PackingItem item;
    item.size = size();
    const std::uint64_t eligible = prng.chance(700) ? 1000 : 300 + prng.below(600);
    for (Index bin = 0; bin < bins; ++bin) {
      if (prng.chance(eligible)) item.bins.push_back(bin);
    }
    problem.items.push_back(std::move(item));
  }
  const std::uint64_t conflicts = prng.chance(500) ? 0 : prng.below(300);
  for (Index a = 0; a < items; ++a) {
    for (Index b = a + 1; b < items; ++b) {
      if (!prng.chance(conflicts)) continue;
      problem.items[a].apart.push_back(b);
      problem.items[b].apart.push_back(a);
    }
  }
  const bool occupants = prng.chance(500);
  for (std::uint64_t i = 0; i < bins; ++i) {
    PackingBin bin;
    bin.room = {prng.below(2 * largest + 1), processors_matter ? prng.below(7) : 9};
    const std::uint64_t count = occupants ? prng.below(4) : 0;
    for (std::uint64_t l = 0; l < count; ++l) {
      const PackingOccupant occupant{size(), prng.below(4)};
      for (Index item = 0; item < items; ++item) {
        if (!prng.chance(conflicts / 2)) continue;
        problem.items[item].conflicts.push_back({static_cast<Index>(i), static_cast<Index>(l)});
      }
      // Most occupants fit, but some bins are overfull.
      if (prng.chance(900)) bin.room = {bin.room.memory + occupant.size.memory, bin.room.vcpus + 1};
      bin.occupants.push_back(occupant);
    }
    problem.bins.push_back(std::move(bin));
  }
  return problem;
}

// ---- the reference implementation --------------------------------------------------------------

bool has_conflict(const PackingItem& item, Index bin, Index occupant) {
  return std::any_of(item.conflicts.begin(), item.conflicts.end(),
                     [&](const PackingConflict& conflict) {
                       return conflict.bin == bin && conflict.occupant == occupant;
                     });
}

// Returns the least cost of evictions that makes the items fit, or nullopt if they cannot fit.
std::optional<PackingCost> naive_evictions(const PackingProblem& problem, Index bin,
                                           const std::vector<Index>& items) {
  const PackingBin& home = problem.bins[bin];
  if (items.empty()) return PackingCost{};
  std::optional<PackingCost> cheapest;
  for (std::uint32_t stay = 0; stay < 1U << home.occupants.size(); ++stay) {
    std::uint64_t memory = 0;
    std::uint64_t vcpus = 0;
    PackingCost cost;
    bool compatible = true;
    for (Index l = 0; l < home.occupants.size(); ++l) {
      if ((stay >> l & 1U) == 0) {
        cost += PackingCost{1, home.occupants[l].price, home.occupants[l].size.memory};
        continue;
      }
      memory += home.occupants[l].size.memory;
      vcpus += home.occupants[l].size.vcpus;
      for (const Index item : items)
        compatible = compatible && !has_conflict(problem.items[item], bin, l);
    }
    for (const Index item : items) {
      memory += problem.items[item].size.memory;
      vcpus += problem.items[item].size.vcpus;
    }
    if (!compatible || memory > home.room.memory || vcpus > home.room.vcpus) continue;
    if (!cheapest || cost < *cheapest) cheapest = cost;
  }
  return cheapest;
}

// Tries every bin for every item.
void naive(const PackingProblem& problem, Index next, std::vector<std::vector<Index>>& inside,
           std::optional<PackingCost>& cheapest) {
  if (next == problem.items.size()) {
    PackingCost all;
    for (Index bin = 0; bin < inside.size(); ++bin) {
      const auto here = naive_evictions(problem, bin, inside[bin]);
      if (!here) return;
      all += *here;
    }
    if (!cheapest || all < *cheapest) cheapest = all;
    return;
  }
  for (const Index bin : problem.items[next].bins) {
    const auto& conflicts = problem.items[next].apart;
    const bool compatible = std::none_of(inside[bin].begin(), inside[bin].end(), [&](Index other) {
      return std::find(conflicts.begin(), conflicts.end(), other) != conflicts.end();
    });
    if (!compatible) continue;
    inside[bin].push_back(next);
    // Continue only if the items fit into the empty bin.
    if (naive_evictions(problem, bin, inside[bin])) naive(problem, next + 1, inside, cheapest);
    inside[bin].pop_back();
  }
}

PackingCost cost_of(const PackingProblem& problem, const PackingResult& result) {
  PackingCost cost;
  for (Index bin = 0; bin < result.evicted.size(); ++bin) {
    for (const Index l : result.evicted[bin]) {
      const PackingOccupant& occupant = problem.bins[bin].occupants[l];
      cost += PackingCost{1, occupant.price, occupant.size.memory};
    }
  }
  return cost;
}

}  // namespace

TEST_CASE("packing: the result and its cost match an exhaustive search") {
  const std::uint64_t cases = test::cases(3000);
  std::uint64_t fits = 0;
  std::uint64_t evicts = 0;
  for (std::uint64_t seed = 1; seed <= cases; ++seed) {
    Prng prng(seed);
    const PackingProblem problem = random_problem(prng);
    std::optional<PackingCost> cheapest;
    std::vector<std::vector<Index>> inside(problem.bins.size());
    naive(problem, 0, inside, cheapest);
    const PackingResult result = pack(problem);
    const PackingResult any = pack(problem, {kPackingSteps, PackingGoal::any});
    INFO("seed " << seed);
    REQUIRE(result.status == (cheapest ? PackingStatus::fits : PackingStatus::does_not_fit));
    REQUIRE(any.status == result.status);
    if (!cheapest) {
      REQUIRE(result.blocking.has_value());
      continue;
    }
    REQUIRE(packing_fault(problem, result) == PackingFault::none);
    REQUIRE(packing_fault(problem, any) == PackingFault::none);
    REQUIRE(result.fewest);
    REQUIRE(result.cheapest);
    REQUIRE(result.cost == cost_of(problem, result));
    REQUIRE(result.cost == *cheapest);
    ++fits;
    if (cheapest->evictions > 0) ++evicts;
  }
  // The generator must produce feasible problems, infeasible ones, and evictions.
  CHECK(fits * 4 > cases);
  CHECK(fits * 4 < cases * 3);
  CHECK(evicts * 20 > cases);
}

}  // namespace packing_properties_test
