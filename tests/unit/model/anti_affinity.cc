#include "clusterd/model/config/anti_affinity.h"

#include <set>

#include "clusterd/base/prng.h"
#include "tests/support/catch.h"

namespace anti_affinity_test {

using namespace clusterd;

namespace {

using Items = std::vector<std::uint32_t>;

// Builds a problem from each item's nodes and the pairs of items that need distinct nodes.
std::vector<AntiAffinityItem> problem(
    const std::vector<Items>& nodes,
    const std::set<std::pair<std::uint32_t, std::uint32_t>>& edges) {
  std::vector<AntiAffinityItem> items;
  for (const Items& list : nodes) items.push_back({list, {}});
  for (const auto& [a, b] : edges) {
    items[a].neighbours.push_back(b);
    items[b].neighbours.push_back(a);
  }
  for (AntiAffinityItem& item : items) std::sort(item.neighbours.begin(), item.neighbours.end());
  return items;
}

std::set<std::pair<std::uint32_t, std::uint32_t>> all_pairs(std::uint32_t count) {
  std::set<std::pair<std::uint32_t, std::uint32_t>> edges;
  for (std::uint32_t a = 0; a < count; ++a) {
    for (std::uint32_t b = a + 1; b < count; ++b) edges.insert({a, b});
  }
  return edges;
}

// Searches exhaustively for nodes for `subset[next]` and the following items. `used` holds the
// nodes of the preceding items.
bool possible(const std::vector<AntiAffinityItem>& items, const Items& subset, std::size_t next = 0,
              std::vector<std::uint32_t> used = {}) {
  if (next == subset.size()) return true;
  for (const std::uint32_t node : items[subset[next]].nodes) {
    bool free = true;
    for (std::size_t i = 0; i < next; ++i) {
      const Items& neighbours = items[subset[next]].neighbours;
      const bool parted =
          std::find(neighbours.begin(), neighbours.end(), subset[i]) != neighbours.end();
      if (parted && used[i] == node) free = false;
    }
    if (!free) continue;
    used.push_back(node);
    if (possible(items, subset, next + 1, used)) return true;
    used.pop_back();
  }
  return false;
}

Items without(const Items& items, std::uint32_t one) {
  Items rest;
  for (const std::uint32_t item : items) {
    if (item != one) rest.push_back(item);
  }
  return rest;
}

}  // namespace

TEST_CASE("anti-affinity: three mutually exclusive items need three nodes") {
  CHECK(unsatisfiable_sets(problem({{0, 1, 2}, {0, 1, 2}, {0, 1, 2}}, all_pairs(3))).empty());
  CHECK(unsatisfiable_sets(problem({{0, 1}, {0, 1}, {0, 1}}, all_pairs(3))) ==
        std::vector<Items>{{0, 1, 2}});
}

TEST_CASE("anti-affinity: only the conflicting items are reported") {
  // Items 0 and 3 can use only node 7. Items 1 and 2 have alternatives.
  CHECK(unsatisfiable_sets(problem({{7}, {1, 2, 7}, {1, 2, 7}, {7}}, all_pairs(4))) ==
        std::vector<Items>{{0, 3}});
}

TEST_CASE("anti-affinity: a cycle of five does not fit on two nodes, although it has no triangle") {
  const std::vector<Items> two(5, Items{0, 1});
  CHECK(unsatisfiable_sets(problem(two, {{0, 1}, {1, 2}, {2, 3}, {3, 4}, {0, 4}})) ==
        std::vector<Items>{{0, 1, 2, 3, 4}});
  const std::vector<Items> even(4, Items{0, 1});
  CHECK(unsatisfiable_sets(problem(even, {{0, 1}, {1, 2}, {2, 3}, {0, 3}})).empty());
}

TEST_CASE("anti-affinity: independent conflicts are reported separately") {
  CHECK(unsatisfiable_sets(problem({{0}, {0}, {1}, {1}}, {{0, 1}, {2, 3}})) ==
        std::vector<Items>{{0, 1}, {2, 3}});
}

TEST_CASE("anti-affinity: a clique of 65 and a chain of 1,000 are decided within the step limit") {
  Items all;
  for (std::uint32_t node = 0; node < 64; ++node) all.push_back(node);
  const auto conflicts = unsatisfiable_sets(problem(std::vector<Items>(65, all), all_pairs(65)));
  REQUIRE(conflicts.size() == 1);
  CHECK(conflicts[0].size() == 65);
  CHECK(unsatisfiable_sets(problem(std::vector<Items>(64, all), all_pairs(64))).empty());
  std::set<std::pair<std::uint32_t, std::uint32_t>> line;
  for (std::uint32_t i = 0; i + 1 < 1000; ++i) line.insert({i, i + 1});
  CHECK(unsatisfiable_sets(problem(std::vector<Items>(1000, Items{0, 1}), line)).empty());
}

TEST_CASE("anti-affinity: a conflict is not reported if the step limit ends the search") {
  CHECK(unsatisfiable_sets(problem(std::vector<Items>(3, Items{0, 1}), all_pairs(3)), 2).empty());
}

TEST_CASE("anti-affinity: the result matches an exhaustive search, and each set is minimal") {
  for (std::uint64_t seed = 1; seed <= 3000; ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    const auto count = static_cast<std::uint32_t>(1 + prng.below(8));
    const auto nodes = static_cast<std::uint32_t>(1 + prng.below(4));
    std::vector<Items> lists(count);
    for (Items& list : lists) {
      for (std::uint32_t node = 0; node < nodes; ++node) {
        if (prng.chance(700)) list.push_back(node);
      }
    }
    std::set<std::pair<std::uint32_t, std::uint32_t>> edges;
    for (const auto& edge : all_pairs(count)) {
      if (prng.chance(500)) edges.insert(edge);
    }
    const std::vector<AntiAffinityItem> items = problem(lists, edges);
    Items rest;
    for (std::uint32_t i = 0; i < count; ++i) rest.push_back(i);
    for (const Items& conflict : unsatisfiable_sets(items)) {
      REQUIRE_FALSE(possible(items, conflict));
      for (const std::uint32_t one : conflict) {
        REQUIRE(possible(items, without(conflict, one)));
        REQUIRE(std::find(rest.begin(), rest.end(), one) != rest.end());
        rest = without(rest, one);
      }
    }
    REQUIRE(possible(items, rest));
  }
}

}  // namespace anti_affinity_test
