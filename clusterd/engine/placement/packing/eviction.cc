#include "clusterd/engine/placement/packing/eviction.h"

#include <algorithm>
#include <numeric>
#include <tuple>

#include "clusterd/base/assert.h"

namespace clusterd {
namespace {

using Index = std::uint32_t;

// The work limit of one search among the occupants of a bin.
constexpr std::uint32_t kMaxTries = 5000;

// Returns by how much `a` exceeds `b`, or 0.
std::uint64_t excess(std::uint64_t a, std::uint64_t b) {
  return a > b ? a - b : 0;
}

template <class Key>
std::vector<Index> sorted_by(const PackingBin& bin, Key key) {
  std::vector<Index> order(bin.occupants.size());
  std::iota(order.begin(), order.end(), 0U);
  std::sort(order.begin(), order.end(), [&](Index a, Index b) {
    return std::tuple(key(bin.occupants[a]), a) < std::tuple(key(bin.occupants[b]), b);
  });
  return order;
}

PackingCost cost_of(const PackingOccupant& occupant) {
  return {1, occupant.price, occupant.size.memory};
}

}  // namespace

PackingSize excess(const PackingSize& a, const PackingSize& b) {
  return {excess(a.memory, b.memory), excess(a.vcpus, b.vcpus)};
}

Eviction::Eviction(const PackingBin& bin) : bin_(bin) {
  by_memory_ = sorted_by(bin, [](const PackingOccupant& l) { return ~l.size.memory; });
  by_vcpus_ = sorted_by(bin, [](const PackingOccupant& l) { return ~l.size.vcpus; });
  by_price_ =
      sorted_by(bin, [](const PackingOccupant& l) { return std::pair(l.price, l.size.memory); });
}

PackingSize Eviction::deficit(const PackingSize& load, const std::vector<Index>& forced) const {
  PackingSize all = load;
  for (Index i = 0; i < bin_.occupants.size(); ++i) {
    if (!contains(forced, i)) all = all + bin_.occupants[i].size;
  }
  return excess(all, bin_.room);
}

std::uint64_t Eviction::bound(const PackingSize& deficit, const std::vector<Index>& forced) const {
  const auto count = [&](const std::vector<Index>& order, auto dimension) {
    std::uint64_t left = deficit.*dimension;
    std::uint64_t taken = 0;
    for (const Index i : order) {
      if (left == 0) break;
      if (contains(forced, i)) continue;
      left = excess(left, bin_.occupants[i].size.*dimension);
      ++taken;
    }
    CLUSTERD_ASSERT(left == 0);
    return taken;
  };
  return std::max(count(by_memory_, &PackingSize::memory), count(by_vcpus_, &PackingSize::vcpus));
}

// A depth-first search over the subsets of a given size, in the order of `candidates`.
struct Eviction::Search {
  Search(const PackingBin& bin, std::vector<Index> order, bool any)
      : occupants(bin.occupants), candidates(std::move(order)), first_is_enough(any) {
    largest.resize(candidates.size() + 1);
    for (std::size_t i = candidates.size(); i-- > 0;) {
      const PackingSize& size = occupants[candidates[i]].size;
      largest[i] = {std::max(largest[i + 1].memory, size.memory),
                    std::max(largest[i + 1].vcpus, size.vcpus)};
    }
  }

  // Chooses `count` more candidates from position `from` on. Returns true if the search should
  // stop.
  bool choose(std::size_t from, std::uint64_t count, const PackingSize& deficit,
              const PackingCost& cost) {
    if (count == 0) {
      if (deficit != PackingSize{} || (found && cost >= best_cost)) return false;
      found = true;
      best = chosen;
      best_cost = cost;
      return first_is_enough;
    }
    if (++tries > kMaxTries) return true;
    for (std::size_t i = from; i + count <= candidates.size(); ++i) {
      const PackingOccupant& one = occupants[candidates[i]];
      // Prune if even the largest candidates cannot cover the deficit. Dividing avoids an overflow.
      if (deficit.memory / count > largest[i].memory || deficit.vcpus / count > largest[i].vcpus)
        break;
      // Prune by price: all later candidates cost at least as much as this one.
      if (found && cost.price + count * one.price > best_cost.price) break;
      chosen.push_back(candidates[i]);
      PackingCost with = cost;
      with += cost_of(one);
      if (choose(i + 1, count - 1, excess(deficit, one.size), with)) return true;
      chosen.pop_back();
    }
    return false;
  }

  const std::vector<PackingOccupant>& occupants;
  const std::vector<Index> candidates;
  const bool first_is_enough;
  std::vector<PackingSize> largest;  // element i: the maximum of candidates i and later
  std::uint32_t tries = 0;
  bool found = false;
  std::vector<Index> chosen;
  std::vector<Index> best;
  PackingCost best_cost;
};

std::uint64_t Eviction::fewest(const PackingSize& load, const std::vector<Index>& forced,
                               bool& exact) const {
  const PackingSize missing = deficit(load, forced);
  // If only one dimension is short, evicting the largest occupants is optimal.
  if (missing.memory == 0 || missing.vcpus == 0) return bound(missing, forced) + forced.size();
  const Selection selection = cheapest(load, forced);
  exact = exact && selection.fewest;
  return selection.evicted.size();
}

Eviction::Selection Eviction::cheapest(const PackingSize& load,
                                       const std::vector<Index>& forced) const {
  const PackingSize missing = deficit(load, forced);
  Selection selection;
  const auto without = [&](std::vector<Index> order) {
    order.erase(
        std::remove_if(order.begin(), order.end(), [&](Index i) { return contains(forced, i); }),
        order.end());
    return order;
  };
  const std::uint64_t others = bin_.occupants.size() - forced.size();
  for (std::uint64_t count = bound(missing, forced); count <= others; ++count) {
    Search search(bin_, without(by_price_), false);
    search.choose(0, count, missing, {});
    selection.cheapest = selection.cheapest && search.tries <= kMaxTries;
    if (!search.found && search.tries > kMaxTries) {
      // The search by price found nothing within its limit. Largest first finds a set more quickly.
      Search larger(bin_, without(missing.memory != 0 ? by_memory_ : by_vcpus_), true);
      larger.choose(0, count, missing, {});
      search.found = larger.found;
      search.best = larger.best;
      selection.fewest = selection.fewest && (larger.found || larger.tries <= kMaxTries);
    }
    if (!search.found) continue;
    selection.evicted = search.best;
    break;
  }
  selection.evicted.insert(selection.evicted.end(), forced.begin(), forced.end());
  std::sort(selection.evicted.begin(), selection.evicted.end());
  for (const Index i : selection.evicted) selection.cost += cost_of(bin_.occupants[i]);
  return selection;
}

}  // namespace clusterd
