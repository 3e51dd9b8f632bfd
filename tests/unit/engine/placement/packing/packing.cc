#include "clusterd/engine/placement/packing/packing.h"

#include <numeric>

#include "tests/support/catch.h"
#include "tests/support/packing_check.h"

namespace packing_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;
using Index = std::uint32_t;

PackingBin bin(std::uint64_t memory, std::uint64_t vcpus = 100) {
  return {{memory, vcpus}, {}};
}

// Returns a problem in which every bin is eligible for every item.
PackingProblem problem_of(const std::vector<std::uint64_t>& items,
                          const std::vector<std::uint64_t>& bins) {
  PackingProblem problem;
  for (const std::uint64_t room : bins) problem.bins.push_back(bin(room));
  std::vector<Index> all(bins.size());
  std::iota(all.begin(), all.end(), 0U);
  for (const std::uint64_t size : items) problem.items.push_back({{size, 1}, all, {}, {}});
  return problem;
}

void keep_apart(PackingProblem& problem, Index a, Index b) {
  problem.items[a].apart.push_back(b);
  problem.items[b].apart.push_back(a);
}

PackingStatus status(const PackingProblem& problem) {
  const PackingResult result = pack(problem);
  if (result.status == PackingStatus::fits) {
    CHECK(packing_fault(problem, result) == PackingFault::none);
  }
  return result.status;
}

}  // namespace

TEST_CASE("packing: an empty problem is solved, and an item needs a bin") {
  CHECK(status({}) == PackingStatus::fits);
  CHECK(status(problem_of({}, {4})) == PackingStatus::fits);
  CHECK(status(problem_of({1}, {})) == PackingStatus::does_not_fit);
}

TEST_CASE("packing: items 5, 3 and 3 fit into bins 6 and 5, where worst fit fails") {
  const PackingProblem problem = problem_of({5, 3, 3}, {6, 5});
  CHECK(status(problem) == PackingStatus::fits);
  CHECK(pack(problem).bin_of == std::vector<Index>{1, 0, 0});
}

TEST_CASE("packing: a large item needs contiguous room, whatever the total is") {
  std::vector<std::uint64_t> items(24, 1);
  items.push_back(16);
  CHECK(status(problem_of(items, {20, 10, 10})) == PackingStatus::fits);
  CHECK(status(problem_of(items, {14, 13, 13})) == PackingStatus::does_not_fit);
}

TEST_CASE("packing: the search finds packings that the heuristics miss") {
  // Only 7+3, 6+4 and 5+5 fill the three bins.
  CHECK(status(problem_of({7, 6, 5, 5, 4, 3}, {10, 10, 10})) == PackingStatus::fits);
  // Best fit decreasing puts 6 with 4; only 6+2+2 and 4+3+3 work.
  CHECK(status(problem_of({6, 4, 3, 3, 2, 2}, {10, 10})) == PackingStatus::fits);
}

TEST_CASE("packing: three mutually conflicting items need three bins") {
  PackingProblem problem = problem_of({1, 1, 1}, {9, 9});
  CHECK(status(problem) == PackingStatus::fits);
  keep_apart(problem, 0, 1);
  keep_apart(problem, 0, 2);
  CHECK(status(problem) == PackingStatus::fits);
  keep_apart(problem, 1, 2);
  CHECK(status(problem) == PackingStatus::does_not_fit);
  problem.bins.push_back(bin(1));
  for (PackingItem& item : problem.items) item.bins.push_back(2);
  CHECK(status(problem) == PackingStatus::fits);
}

TEST_CASE("packing: the result names an item that cannot be placed") {
  PackingProblem problem = problem_of({2, 3, 2}, {9, 9});
  problem.items[1].bins.clear();
  CHECK(pack(problem).blocking == 1U);
}

TEST_CASE("packing: a problem that is undecided at the work limit is unknown") {
  // Even items cannot fill odd bins, but no bound detects that.
  PackingProblem problem = problem_of({}, {});
  std::vector<Index> all(12);
  std::iota(all.begin(), all.end(), 0U);
  for (Index i = 0; i < 12; ++i) problem.bins.push_back(bin(101 + 2 * i));
  std::uint64_t room = 0;
  for (const PackingBin& one : problem.bins) room += one.room.memory;
  for (std::uint64_t used = 0, i = 0; used + 40 <= room - 12; ++i) {
    const std::uint64_t size = 26 + 2 * (i % 7);
    problem.items.push_back({{size, 1}, all, {}, {}});
    used += size;
  }
  CHECK(pack(problem, {1000, PackingGoal::any}).status == PackingStatus::unknown);
  const PackingResult result = pack(problem, {1000, PackingGoal::any});
  CHECK(result.bin_of.empty());
  CHECK(result.blocking.has_value());
  CHECK(result.steps < 20000);
}

TEST_CASE("packing: the cheapest of the smallest sets of occupants is evicted") {
  PackingProblem problem = problem_of({4}, {6});
  problem.bins[0].occupants = {{{2, 1}, 5}, {{2, 1}, 1}, {{2, 1}, 3}};
  PackingResult result = pack(problem);
  CHECK(result.evicted == std::vector<std::vector<Index>>{{1, 2}});
  CHECK(result.cost == PackingCost{2, 4, 4});
  CHECK(result.fewest);
  CHECK(result.cheapest);
  // One large eviction is better than two small, cheap ones.
  problem.bins[0].occupants = {{{2, 1}, 1}, {{1, 1}, 1}, {{3, 1}, 9}};
  problem.items[0].size.memory = 3;
  CHECK(pack(problem).evicted == std::vector<std::vector<Index>>{{2}});
}

TEST_CASE("packing: an occupant is evicted if it conflicts with the item") {
  PackingProblem problem = problem_of({1}, {9, 9});
  problem.bins[0].occupants = {{{2, 1}, 1}};
  problem.bins[1].occupants = {{{2, 1}, 1}};
  problem.items[0].conflicts = {{0, 0}};
  CHECK(pack(problem).bin_of == std::vector<Index>{1});
  problem.items[0].conflicts = {{0, 0}, {1, 0}};
  CHECK(pack(problem).cost.evictions == 1);
}

TEST_CASE("packing: nothing is evicted from an overfull bin that receives no item") {
  PackingProblem problem = problem_of({3}, {2, 4});
  problem.bins[0].occupants = {{{5, 1}, 1}};
  const PackingResult result = pack(problem);
  CHECK(packing_fault(problem, result) == PackingFault::none);
  CHECK(result.cost.evictions == 0);
  // An eviction that leaves the bin overfull is a fault.
  problem.bins[0].occupants.push_back({{1, 1}, 1});
  PackingResult useless = result;
  useless.evicted[0] = {1};
  CHECK(packing_fault(problem, useless) == PackingFault::overfull);
}

TEST_CASE("packing: 40 items and 255 bins with 40 occupants each take few steps") {
  PackingProblem problem;
  std::vector<Index> all(255);
  std::iota(all.begin(), all.end(), 0U);
  for (Index b = 0; b < 255; ++b) {
    PackingBin one = bin(160, 400);
    for (std::uint64_t l = 0; l < 40; ++l) one.occupants.push_back({{4, 2}, l % 5});
    problem.bins.push_back(std::move(one));
  }
  for (Index i = 0; i < 40; ++i) problem.items.push_back({{8 + i % 5, 2}, all, {}, {}});
  const PackingResult result = pack(problem, {kPackingSteps, PackingGoal::any});
  REQUIRE(packing_fault(problem, result) == PackingFault::none);
  CHECK(result.cost.evictions <= 120);
  CHECK(result.steps < 50'000);
}

TEST_CASE("packing: the test's verifier detects each kind of fault") {
  PackingProblem problem = problem_of({2, 2}, {4, 4});
  keep_apart(problem, 0, 1);
  problem.bins[1].occupants = {{{3, 1}, 1}};
  problem.items[0].bins = {0};
  problem.items[1].conflicts = {{1, 0}};
  PackingResult result = pack(problem);
  REQUIRE(packing_fault(problem, result) == PackingFault::none);
  const PackingResult good = result;
  result.bin_of = {1, 0};
  CHECK(packing_fault(problem, result) == PackingFault::ineligible_bin);
  result.bin_of = {0, 0};
  CHECK(packing_fault(problem, result) == PackingFault::item_conflict);
  result = good;
  result.evicted[1].clear();
  CHECK(packing_fault(problem, result) == PackingFault::occupant_conflict);
  problem.items[1].conflicts.clear();
  CHECK(packing_fault(problem, result) == PackingFault::overfull);
  result.bin_of.pop_back();
  CHECK(packing_fault(problem, result) == PackingFault::item_missing);
  result = good;
  result.evicted.pop_back();
  CHECK(packing_fault(problem, result) == PackingFault::bin_missing);
  CHECK(packing_fault(problem, {}) == PackingFault::not_solved);
}

TEST_CASE("packing: the cheapest pair need not contain the cheapest occupant") {
  PackingProblem problem = problem_of({6}, {12});
  problem.bins[0].occupants = {{{1, 1}, 1}, {{3, 1}, 2}, {{3, 1}, 2}, {{5, 1}, 4}};
  CHECK(pack(problem).evicted.at(0) == std::vector<Index>{1, 2});
  SECTION("a result found at the work limit is not reported as optimal") {
    for (std::uint64_t limit = 0; limit < pack(problem).steps; ++limit) {
      const PackingResult result = pack(problem, {.limit = limit});
      CHECK(packing_fault(problem, result) == PackingFault::none);
      CHECK_FALSE(result.cheapest);
    }
  }
}

TEST_CASE("packing: the bin with the cheaper occupant is chosen, then the smaller occupant") {
  const Index better = GENERATE(0U, 1U);
  PackingProblem problem = problem_of({4}, {4, 4});
  problem.bins[better].occupants = {{{2, 1}, 1}};
  problem.bins[1 - better].occupants = {
      GENERATE(PackingOccupant{{1, 1}, 2}, PackingOccupant{{3, 1}, 1})};
  CHECK(pack(problem).bin_of == std::vector<Index>{better});
}

TEST_CASE("packing: the largest occupants are evicted if there are too many sets to try") {
  const bool by_memory = GENERATE(true, false);
  const auto size = [&](std::uint64_t n) {
    return by_memory ? PackingSize{n, 0} : PackingSize{0, n};
  };
  PackingBin full{size(40 * 9 + 12 * 10), std::vector<PackingOccupant>(40, {size(9), 1})};
  full.occupants.insert(full.occupants.end(), 12, {size(10), 2});
  const PackingProblem problem{{{size(120), {0}, {}, {}}}, {full}};
  const PackingResult result = pack(problem);
  CHECK(packing_fault(problem, result) == PackingFault::none);
  CHECK(result.cost.evictions == 12);
  CHECK(result.fewest);
  CHECK_FALSE(result.cheapest);
}

TEST_CASE("packing: enough occupants are evicted even if the minimum is too hard to find") {
  PackingBin full{{220, 220}, std::vector<PackingOccupant>(20, {{10, 1}, 1})};
  full.occupants.insert(full.occupants.end(), 20, {{1, 10}, 1});
  const PackingProblem problem{{{{80, 80}, {0}, {}, {}}}, {full}};
  const PackingResult result = pack(problem);
  CHECK(packing_fault(problem, result) == PackingFault::none);
  CHECK(result.cost.evictions < 40);
  CHECK_FALSE(result.fewest);
}

TEST_CASE("packing: one more eviction is proven necessary if the largest occupants are too small") {
  PackingBin full{{40 * 9 + 12 * 10, 1}, std::vector<PackingOccupant>(40, {{9, 0}, 1})};
  full.occupants.insert(full.occupants.end(), 12, {{10, 0}, 2});
  full.occupants.push_back({{0, 1}, 3});
  const PackingResult result = pack({{{{120, 1}, {0}, {}, {}}}, {full}});
  CHECK(result.cost.evictions == 13);
  CHECK(result.fewest);
}

TEST_CASE("packing: the sum of the bin sizes does not overflow") {
  PackingProblem problem = problem_of({3, 2, 2}, {});
  problem.bins = {bin(1ULL << 63, 1ULL << 63), bin(1ULL << 63, 1ULL << 63)};
  for (PackingItem& item : problem.items) item.bins = {0, 1};
  // The chain must alternate between the bins, which the heuristics get wrong.
  problem.items.insert(problem.items.end(), 2, {{1, 1}, {0, 1}, {}, {}});
  keep_apart(problem, 1, 3);
  keep_apart(problem, 3, 4);
  keep_apart(problem, 4, 2);
  CHECK(status(problem) == PackingStatus::fits);
}

TEST_CASE("packing: infeasibility is detected when each item has its own eligible bins") {
  const std::vector<std::uint64_t> ones(70, 1);
  PackingProblem problem = problem_of(ones, ones);
  for (Index i = 0; i < 70; ++i) problem.items[i].bins = {i};
  problem.items[1].bins = {0};
  CHECK(status(problem) == PackingStatus::does_not_fit);
}

TEST_CASE("packing: with thousands of items, only the heuristics run") {
  PackingProblem problem = problem_of(std::vector<std::uint64_t>(2001, 1), {3000});
  problem.bins[0].room.vcpus = 3000;
  CHECK(status(problem) == PackingStatus::fits);
  keep_apart(problem, 0, 1);
  CHECK(status(problem) == PackingStatus::unknown);
}

}  // namespace packing_test
