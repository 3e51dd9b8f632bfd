// Tests the search for moves, and compares it with a breadth-first search over all layouts.
#include "clusterd/engine/placement/packing/moves.h"

#include <map>
#include <numeric>
#include <random>
#include <set>

#include "tests/support/cases.h"
#include "tests/support/catch.h"

namespace moves_test {
namespace {

using namespace clusterd;
using Index = std::uint32_t;
using Places = std::vector<Index>;

// Item 0 is the goal.
struct Puzzle {
  struct Rule {
    Index a = 0;
    Index b = 0;
    bool by_rack = false;
  };
  std::vector<PackingSize> bins;
  std::vector<PackingSize> sizes;
  Places places;
  std::vector<std::vector<Index>> allowed;
  std::vector<Rule> rules;

  void add(PackingSize size, Index bin) {
    sizes.push_back(size);
    places.push_back(bin);
    std::vector<Index>& all = allowed.emplace_back(bins.size());
    std::iota(all.begin(), all.end(), 0U);
  }

  // Does not use the code under test. Two adjacent bins form a rack.
  [[nodiscard]] bool accepts(const Places& at, Index item, Index bin) const {
    PackingSize used = sizes[item];
    for (Index other = 0; other < at.size(); ++other) {
      if (at[other] == bin) used = used + sizes[other];
    }
    for (const Rule& rule : rules) {
      const Index other = rule.a == item ? at[rule.b] : rule.b == item ? at[rule.a] : kNoBin;
      if (other != kNoBin && (rule.by_rack ? other / 2 == bin / 2 : other == bin)) return false;
    }
    return at[item] != bin && used.fits_in(bins[bin]) &&
           std::ranges::count(allowed[item], bin) != 0;
  }

  [[nodiscard]] std::optional<std::size_t> shortest(std::size_t limit) const {
    std::set<Places> seen{places};
    std::vector<Places> level{places};
    for (std::size_t length = 0; length <= limit; ++length) {
      std::vector<Places> next;
      for (const Places& at : level) {
        for (Index item = 0; item < at.size(); ++item) {
          for (Index bin = 0; bin < bins.size(); ++bin) {
            if (!accepts(at, item, bin)) continue;
            if (item == 0) return length;
            Places after = at;
            after[item] = bin;
            if (seen.insert(after).second) next.push_back(std::move(after));
          }
        }
      }
      level = std::move(next);
    }
    return std::nullopt;
  }

  // Returns the result of the search, after checking each of its moves.
  [[nodiscard]] std::optional<std::vector<Move>> solve(std::uint64_t steps = 400'000) const {
    BinLayout layout(bins);
    std::vector<Index> racks;
    for (Index bin = 0; bin < bins.size(); ++bin) racks.push_back(bin / 2);
    const Index by_rack = layout.add_partition(racks);
    for (Index item = 0; item < sizes.size(); ++item) {
      layout.add({sizes[item], item != 0}, places[item]);
    }
    for (const Rule& rule : rules) layout.separate(rule.a, rule.b, rule.by_rack ? by_rack : 0);
    MoveGoal goal{{0}, sizes[0], {}, false};
    for (const Index bin : allowed[0]) goal.targets.push_back({bin, 0});
    const auto plan = find_moves(
        layout, goal, [&](Index item) -> const std::vector<Index>& { return allowed[item]; },
        steps);
    if (!plan) return std::nullopt;
    REQUIRE(is_feasible(layout, goal, *plan));
    Places at = places;
    for (const Move& move : plan->moves) {
      REQUIRE(accepts(at, move.item, move.to));
      at[move.item] = move.to;
    }
    REQUIRE(accepts(at, 0, plan->target.bin));
    return plan->moves;
  }
};

// `contents` has the memory of the items in each bin.
Puzzle puzzle_of(std::uint64_t capacity, std::uint64_t goal,
                 const std::vector<std::vector<std::uint64_t>>& contents) {
  Puzzle puzzle;
  puzzle.bins.assign(contents.size(), {capacity, 1000});
  puzzle.add({goal, 1}, kNoBin);
  for (Index bin = 0; bin < contents.size(); ++bin) {
    for (const std::uint64_t memory : contents[bin]) puzzle.add({memory, 1}, bin);
  }
  return puzzle;
}

Puzzle random_puzzle(std::uint64_t seed) {
  std::mt19937_64 random(seed);
  const auto below = [&](std::size_t n) { return static_cast<Index>(random() % n); };
  Puzzle puzzle;
  for (Index n = 3 + below(2); n > 0; --n) puzzle.bins.push_back({10 + below(4), 6 + below(4)});
  puzzle.add({5 + below(5), 1 + below(4)}, kNoBin);
  for (Index attempt = 0; attempt < 9; ++attempt) {
    puzzle.add({2 + below(5), 1 + below(3)}, kNoBin);
    const auto item = static_cast<Index>(puzzle.sizes.size() - 1);
    const Index bin = below(puzzle.bins.size());
    if (puzzle.accepts(puzzle.places, item, bin)) {
      puzzle.places[item] = bin;
    } else {
      puzzle.allowed[item].clear();
    }
  }
  for (std::vector<Index>& bins : puzzle.allowed) {
    if (!bins.empty() && below(3) == 0) std::erase(bins, below(puzzle.bins.size()));
  }
  for (Index n = below(4); n > 0; --n) {
    const Puzzle::Rule rule{below(5), 5 + below(5), below(3) == 0};
    puzzle.rules.push_back(rule);
  }
  return puzzle;
}

}  // namespace

TEST_CASE("of the shortest sequences, the one that moves the least memory is chosen") {
  CHECK(puzzle_of(8, 6, {{4}, {3}}).solve() == std::vector<Move>{{2, 0}});
}

TEST_CASE("a move may first need a move in the opposite direction") {
  Puzzle puzzle = puzzle_of(10, 5, {{6}, {3, 4}});
  puzzle.allowed[0] = {0};
  CHECK(puzzle.solve() == std::vector<Move>{{2, 0}, {1, 1}});
}

TEST_CASE("two items do not change places if neither bin can hold both") {
  Puzzle puzzle = puzzle_of(8, 3, {{6}, {5}});
  puzzle.allowed[0] = {0};
  CHECK(puzzle.solve() == std::nullopt);
}

TEST_CASE("a long sequence is found among thousands of items, but not without enough work") {
  const std::vector<std::uint64_t> items(300, 2);
  const Puzzle puzzle = puzzle_of(604, 18, std::vector(32, items));
  CHECK(puzzle.solve().value().size() == 7);
  CHECK(puzzle.solve(100) == std::nullopt);
}

TEST_CASE("the search for moves agrees with exhaustive search") {
  std::map<std::size_t, std::size_t> lengths;
  for (std::uint64_t seed = 0; seed < test::cases(600); ++seed) {
    CAPTURE(seed);
    const Puzzle puzzle = random_puzzle(seed);
    const auto expected = puzzle.shortest(kMaxDetours + 1);
    const auto found = puzzle.solve();
    if (expected) {
      REQUIRE(found);
      REQUIRE(found->size() == *expected);
      ++lengths[*expected];
    } else if (found) {
      REQUIRE(found->size() > kMaxDetours + 1);
    }
  }
  for (std::size_t length = 0; length <= 3; ++length) CHECK(lengths[length] > 0);
}

}  // namespace moves_test
