#include "clusterd/engine/placement/packing/packing.h"

#include <algorithm>
#include <limits>
#include <map>
#include <numeric>
#include <tuple>
#include <utility>

#include "clusterd/engine/placement/packing/eviction.h"

namespace clusterd {
namespace {

using Index = std::uint32_t;

// eligibility_bound is quadratic, so it is skipped above this many distinct sets of eligible bins.
constexpr std::size_t kMaxClasses = 64;
// The search recurses once for each item, so larger problems use only the heuristics.
constexpr std::size_t kMaxDepth = 2000;

PackingSize saturating_add(const PackingSize& a, const PackingSize& b) {
  return {a.memory > kSaturated - b.memory ? kSaturated : a.memory + b.memory,
          a.vcpus > kSaturated - b.vcpus ? kSaturated : a.vcpus + b.vcpus};
}

// Returns the range of the item's conflicts in this bin.
auto conflicts_in(const PackingItem& item, Index bin) {
  return std::pair(
      std::lower_bound(item.conflicts.begin(), item.conflicts.end(), PackingConflict{bin, 0}),
      std::upper_bound(item.conflicts.begin(), item.conflicts.end(), PackingConflict{bin, kNone}));
}

// ---- bounds that prove infeasibility -----------------------------------------------------------

// Checks one dimension. For each item size s, every item of at least that size needs a slot of size
// s, and together they must fit into the bins that are large enough for such a slot. Returns an
// item of the largest size that violates this, or nullopt.
std::optional<Index> size_class_bound(const PackingProblem& problem,
                                      std::uint64_t PackingSize::*dimension) {
  const auto size_of = [&](Index i) { return problem.items[i].size.*dimension; };
  std::vector<Index> order(problem.items.size());
  std::iota(order.begin(), order.end(), 0U);
  std::sort(order.begin(), order.end(), [&](Index a, Index b) {
    return std::pair(~size_of(a), a) < std::pair(~size_of(b), b);
  });
  std::uint64_t need = 0;
  for (std::size_t count = 1; count <= order.size(); ++count) {
    const std::uint64_t size = size_of(order[count - 1]);
    need += size;
    const bool last_of_size = count == order.size() || size_of(order[count]) != size;
    if (size == 0 || !last_of_size) continue;
    std::uint64_t places = 0;
    PackingSize offer;
    for (const PackingBin& bin : problem.bins) {
      const std::uint64_t here = bin.room.*dimension / size;
      if (here == 0) continue;
      places += std::min<std::uint64_t>(here, count);
      offer = saturating_add(offer, bin.room);
    }
    if (places < count || offer.*dimension < need) return order[count - 1];
  }
  return std::nullopt;
}

// Hall's condition: the items that are restricted to a set of bins must fit in total into those
// bins. Returns an item of a set that violates this.
std::optional<Index> eligibility_bound(const PackingProblem& problem) {
  std::map<std::vector<Index>, Index> classes;  // maps a set of eligible bins to one such item
  for (Index i = 0; i < problem.items.size(); ++i) classes.emplace(problem.items[i].bins, i);
  if (classes.size() > kMaxClasses) return std::nullopt;
  for (const auto& [bins, example] : classes) {
    PackingSize offer;
    for (const Index bin : bins) offer = saturating_add(offer, problem.bins[bin].room);
    PackingSize need;
    for (const PackingItem& one : problem.items) {
      if (std::includes(bins.begin(), bins.end(), one.bins.begin(), one.bins.end())) {
        need = need + one.size;
      }
    }
    if (!need.fits_in(offer)) return example;
  }
  return std::nullopt;
}

std::optional<Index> find_infeasible_item(const PackingProblem& problem) {
  if (const auto item = size_class_bound(problem, &PackingSize::memory)) return item;
  if (const auto item = size_class_bound(problem, &PackingSize::vcpus)) return item;
  return eligibility_bound(problem);
}

// ---- the search --------------------------------------------------------------------------------

// The state of a bin in a partial packing.
struct BinState {
  PackingSize left;       // the free room if all occupants are evicted
  PackingSize spare;      // the free room if none is evicted
  bool overfull = false;  // the occupants alone exceed the room
  std::vector<Index> items;
  std::vector<Index> forced;  // the occupants that conflict with `items`, sorted
  PackingCost cost;
};

// The data that undo_put() restores.
struct Undo {
  PackingCost cost;
  std::vector<Index> forced;
};

class Packer {
 public:
  Packer(const PackingProblem& problem, const PackingEffort& effort)
      : problem_(problem), effort_(effort) {
    clear();
    evictions_.resize(problem.bins.size());
  }

  PackingResult run() {
    if (const auto unplaceable = find_unplaceable_item()) return infeasible(*unplaceable);
    construct();
    if (best_.empty() && !problem_.items.empty()) {
      if (const auto item = find_infeasible_item(problem_)) return infeasible(*item);
    }
    if (!is_goal_reached()) {
      prepare_symmetries();
      search();
    }
    if (!best_.empty() || problem_.items.empty()) return solved();
    PackingResult result = infeasible(blocking_);
    if (!is_search_complete()) result.status = PackingStatus::unknown;
    return result;
  }

 private:
  [[nodiscard]] const PackingItem& item(Index i) const { return problem_.items[i]; }
  [[nodiscard]] PackingSize load(Index bin) const {
    return problem_.bins[bin].room - bins_[bin].left;
  }
  [[nodiscard]] bool is_search_complete() const {
    return steps_ <= effort_.limit && problem_.items.size() <= kMaxDepth;
  }
  // Returns whether no packing can meet the goal better than the best one so far.
  [[nodiscard]] bool is_goal_reached() const {
    if (problem_.items.empty()) return true;
    return !best_.empty() && (effort_.goal == PackingGoal::any || best_cost_.evictions == 0);
  }

  PackingResult infeasible(Index blocking) const {
    PackingResult result;
    result.status = PackingStatus::does_not_fit;
    result.blocking = blocking;
    result.steps = steps_;
    return result;
  }

  PackingResult solved() {
    PackingResult result;
    result.status = PackingStatus::fits;
    result.bin_of = best_;
    result.steps = steps_;
    result.evicted = select_evictions(best_, result.cost);
    result.fewest = result.cost.evictions == 0 || (fewest_ && exact_);
    result.cheapest = result.cost.evictions == 0 || (result.fewest && cheapest_ && priced_);
    return result;
  }

  // Returns the occupants that this packing evicts from each bin, and adds their cost to `cost`.
  std::vector<std::vector<Index>> select_evictions(const std::vector<Index>& bin_of,
                                                   PackingCost& cost) {
    std::vector<std::vector<Index>> evicted(problem_.bins.size());
    std::vector<PackingSize> loads(problem_.bins.size());
    for (Index i = 0; i < bin_of.size(); ++i) {
      const Index bin = bin_of[i];
      loads[bin] = loads[bin] + item(i).size;
      const auto [begin, end] = conflicts_in(item(i), bin);
      for (auto conflict = begin; conflict != end; ++conflict)
        evicted[bin].push_back(conflict->occupant);
    }
    std::vector<bool> idle(problem_.bins.size(), true);
    for (const Index bin : bin_of) idle[bin] = false;
    for (Index bin = 0; bin < evicted.size(); ++bin) {
      if (idle[bin] || problem_.bins[bin].occupants.empty()) continue;
      std::sort(evicted[bin].begin(), evicted[bin].end());
      evicted[bin].erase(std::unique(evicted[bin].begin(), evicted[bin].end()), evicted[bin].end());
      Eviction::Selection selection = eviction(bin).cheapest(loads[bin], evicted[bin]);
      priced_ = priced_ && selection.cheapest;
      evicted[bin] = std::move(selection.evicted);
      cost += selection.cost;
    }
    return evicted;
  }

  // ---- placing one item ------------------------------------------------------------------------

  Eviction& eviction(Index bin) {
    if (!evictions_[bin]) evictions_[bin].emplace(problem_.bins[bin]);
    return *evictions_[bin];
  }

  void clear() {
    bins_.assign(problem_.bins.size(), BinState{});
    for (Index bin = 0; bin < bins_.size(); ++bin) {
      const PackingBin& one = problem_.bins[bin];
      PackingSize occupants;
      for (const PackingOccupant& occupant : one.occupants) occupants = occupants + occupant.size;
      bins_[bin].left = one.room;
      bins_[bin].spare = {one.room.memory - std::min(one.room.memory, occupants.memory),
                          one.room.vcpus - std::min(one.room.vcpus, occupants.vcpus)};
      bins_[bin].overfull = !occupants.fits_in(one.room);
    }
    bin_of_.assign(problem_.items.size(), kNone);
    cost_ = {};
  }

  [[nodiscard]] bool can_place(Index i, Index bin) const {
    if (!item(i).size.fits_in(bins_[bin].left)) return false;
    for (const PackingSpread& other : item(i).spread) {
      const std::vector<Index>& domain = problem_.partitions[other.partition];
      if (bin_of_[other.item] != kNone && domain[bin_of_[other.item]] == domain[bin]) return false;
    }
    return std::none_of(item(i).apart.begin(), item(i).apart.end(),
                        [&](Index other) { return bin_of_[other] == bin; });
  }

  // Returns whether the item can be added to the bin without any eviction.
  [[nodiscard]] bool is_free(Index i, Index bin) const {
    if (problem_.bins[bin].occupants.empty()) return true;
    const BinState& filling = bins_[bin];
    if (filling.overfull || filling.cost.evictions != 0) return false;
    if (!item(i).size.fits_in(filling.spare)) return false;
    const auto [begin, end] = conflicts_in(item(i), bin);
    return begin == end;
  }

  [[nodiscard]] std::vector<Index> forced_with(Index i, Index bin) const {
    std::vector<Index> forced = bins_[bin].forced;
    const auto [begin, end] = conflicts_in(item(i), bin);
    for (auto conflict = begin; conflict != end; ++conflict) forced.push_back(conflict->occupant);
    std::sort(forced.begin(), forced.end());
    forced.erase(std::unique(forced.begin(), forced.end()), forced.end());
    return forced;
  }

  // Returns the bin's cost after adding the item. Precondition: can_place(i, bin).
  PackingCost cost_with(Index i, Index bin) {
    if (is_free(i, bin)) return bins_[bin].cost;
    const std::vector<Index> forced = forced_with(i, bin);
    const PackingSize all = load(bin) + item(i).size;
    if (full_cost_) {
      const Eviction::Selection selection = eviction(bin).cheapest(all, forced);
      priced_ = priced_ && selection.cheapest;
      return std::max(bins_[bin].cost, selection.cost);
    }
    const PackingCost cost{eviction(bin).fewest(all, forced, exact_), 0, 0};
    return std::max(bins_[bin].cost, cost);
  }

  Undo put(Index i, Index bin, const PackingCost& cost) {
    BinState& filling = bins_[bin];
    Undo undo{filling.cost, filling.forced};
    if (!item(i).conflicts.empty()) filling.forced = forced_with(i, bin);
    filling.left = filling.left - item(i).size;
    // If the item exceeds `spare`, an occupant is evicted, and is_free() then ignores `spare`.
    if (item(i).size.fits_in(filling.spare))
      filling.spare = filling.spare - item(i).size;
    else
      filling.spare = {};
    filling.items.push_back(i);
    cost_ += cost;
    cost_ -= filling.cost;
    filling.cost = cost;
    bin_of_[i] = bin;
    return undo;
  }

  void undo_put(Index i, Undo undo, const PackingSize& spare) {
    BinState& filling = bins_[bin_of_[i]];
    filling.left = filling.left + item(i).size;
    filling.spare = spare;
    filling.items.pop_back();
    cost_ += undo.cost;
    cost_ -= filling.cost;
    filling.cost = undo.cost;
    filling.forced = std::move(undo.forced);
    bin_of_[i] = kNone;
  }

  void keep_if_better() {
    if (!best_.empty() && cost_ >= best_cost_) return;
    best_ = bin_of_;
    best_cost_ = cost_;
  }

  // ---- greedy heuristics -----------------------------------------------------------------------

  std::optional<Index> find_unplaceable_item() {
    for (Index i = 0; i < problem_.items.size(); ++i) {
      const auto& bins = item(i).bins;
      const auto place =
          std::find_if(bins.begin(), bins.end(), [&](Index bin) { return can_place(i, bin); });
      steps_ += static_cast<std::uint64_t>(place - bins.begin()) + 1;
      if (place == bins.end()) return i;
    }
    return std::nullopt;
  }

  enum class Fit : std::uint8_t { best, worst };

  // Tries several greedy strategies. Each sorts the items (largest or most constrained first) and
  // places them one by one. Best fit chooses the bin with the least room left, and worst fit the
  // one with the most. Fewer evictions take precedence over both.
  void construct() {
    std::vector<Index> order(problem_.items.size());
    std::iota(order.begin(), order.end(), 0U);
    const auto by = [&](auto key) {
      std::sort(order.begin(), order.end(),
                [&](Index a, Index b) { return std::pair(key(a), a) < std::pair(key(b), b); });
    };
    const auto memory = [&](Index i) { return ~item(i).size.memory; };
    const auto vcpus = [&](Index i) { return ~item(i).size.vcpus; };
    by(memory);
    // Worst fit leaves slack in every bin, so a packing that ReserveProver caches lasts longer.
    if (effort_.goal == PackingGoal::any && try_order(order, Fit::worst)) return;
    if (try_order(order, Fit::best)) return;
    if (effort_.goal == PackingGoal::cheapest && try_order(order, Fit::worst)) return;
    by([&](Index i) { return std::tuple(item(i).bins.size(), memory(i)); });
    if (try_order(order, Fit::best)) return;
    by(vcpus);
    static_cast<void>(try_order(order, Fit::best));
  }

  // Returns true if the goal is reached.
  bool try_order(const std::vector<Index>& order, Fit fit) {
    bool complete = true;
    for (const Index i : order) {
      const auto [bin, cost] = choose_bin(i, fit);
      if (bin == kNone) {
        blocking_ = i;
        complete = false;
        break;
      }
      static_cast<void>(put(i, bin, cost));
    }
    if (complete) keep_if_better();
    clear();
    return is_goal_reached();
  }

  std::pair<Index, PackingCost> choose_bin(Index i, Fit fit) {
    Index best = kNone;
    bool best_is_free = false;
    PackingCost best_cost;
    std::pair<PackingCost, std::uint64_t> best_key;
    steps_ += item(i).bins.size();
    for (const Index bin : item(i).bins) {
      if (!can_place(i, bin)) continue;
      const std::uint64_t rest = bins_[bin].left.memory - item(i).size.memory;
      const bool free_here = is_free(i, bin);
      if (best_is_free && !free_here) continue;
      const PackingCost cost = free_here ? bins_[bin].cost : cost_with(i, bin);
      PackingCost added = cost;
      added -= bins_[bin].cost;
      const std::pair key{added, fit == Fit::best ? rest : ~rest};
      if (best != kNone && !(key < best_key)) continue;
      best = bin;
      best_is_free = free_here;
      best_cost = cost;
      best_key = key;
    }
    return {best, best_cost};
  }

  // ---- branch and bound ------------------------------------------------------------------------

  // The first pass minimizes the number of evictions. The second pass also minimizes their price.
  void search() {
    if (problem_.items.size() > kMaxDepth) return;
    branch(problem_.items.size());
    fewest_ = is_search_complete() && effort_.goal == PackingGoal::cheapest;
    if (best_.empty() || is_goal_reached() || !is_search_complete()) return;
    full_cost_ = true;
    best_cost_ = {};
    static_cast<void>(select_evictions(best_, best_cost_));
    branch(problem_.items.size());
    cheapest_ = is_search_complete();
  }

  // Symmetry breaking: equivalent items, and equivalent bins, can be swapped in any packing, so the
  // search tries only one of each kind.
  void prepare_symmetries() {
    std::map<std::tuple<std::uint64_t, std::uint64_t, std::vector<Index>>, Index> kinds;
    Index next_kind = 0;
    for (Index i = 0; i < problem_.items.size(); ++i) {
      const PackingItem& one = item(i);
      if (!one.apart.empty() || !one.conflicts.empty()) {
        item_kind_.push_back(next_kind++);
        continue;
      }
      const auto [kind, fresh] =
          kinds.emplace(std::tuple(one.size.memory, one.size.vcpus, one.bins), next_kind);
      if (fresh) ++next_kind;
      item_kind_.push_back(kind->second);
    }
    std::vector<std::vector<Index>> columns(problem_.bins.size());
    for (Index i = 0; i < problem_.items.size(); ++i) {
      for (const Index bin : item(i).bins) columns[bin].push_back(i);
    }
    std::map<std::vector<Index>, Index> column_kinds;
    for (Index bin = 0; bin < problem_.bins.size(); ++bin) {
      const auto next = static_cast<Index>(column_kinds.size());
      // Bins in different domains are not equivalent.
      for (const auto& domain : problem_.partitions) columns[bin].push_back(domain[bin]);
      const bool plain = problem_.bins[bin].occupants.empty();
      bin_kind_.push_back(plain ? column_kinds.emplace(columns[bin], next).first->second : kNone);
    }
    nogoods_.assign(next_kind * problem_.bins.size(), 0);
  }

  // Returns whether the two bins are equivalent for all unplaced items.
  [[nodiscard]] bool are_interchangeable(Index a, Index b) const {
    if (bin_kind_[a] == kNone || bin_kind_[a] != bin_kind_[b]) return false;
    if (bins_[a].left != bins_[b].left) return false;
    const auto unconstrained = [&](Index bin) {
      return std::all_of(bins_[bin].items.begin(), bins_[bin].items.end(),
                         [&](Index i) { return item(i).apart.empty(); });
    };
    return unconstrained(a) && unconstrained(b);
  }

  // Nonzero while the current branch has already explored an item of this kind in the bin.
  [[nodiscard]] std::uint8_t& nogood(Index i, Index bin) {
    return nogoods_[item_kind_[i] * problem_.bins.size() + bin];
  }

  // The wasted space bound: a bin that is too full for the smallest unplaced item offers nothing.
  [[nodiscard]] bool has_enough_room() const {
    PackingSize need;
    PackingSize smallest{kSaturated, kSaturated};
    for (Index i = 0; i < problem_.items.size(); ++i) {
      if (bin_of_[i] != kNone) continue;
      need = need + item(i).size;
      smallest.memory = std::min(smallest.memory, item(i).size.memory);
      smallest.vcpus = std::min(smallest.vcpus, item(i).size.vcpus);
    }
    PackingSize offer;
    for (const BinState& bin : bins_) {
      if (smallest.fits_in(bin.left)) offer = saturating_add(offer, bin.left);
    }
    return need.fits_in(offer);
  }

  // Returns the unplaced item with the fewest possible bins, and stores those in `bins`. Branching
  // on it first (minimum remaining values) exposes dead ends early.
  Index most_constrained(std::vector<Index>& bins) {
    Index most_constrained = kNone;
    std::vector<Index> here;
    for (Index i = 0; i < problem_.items.size(); ++i) {
      if (bin_of_[i] != kNone) continue;
      here.clear();
      for (const Index bin : item(i).bins) {
        ++steps_;
        if (nogood(i, bin) == 0 && can_place(i, bin)) here.push_back(bin);
        if (most_constrained != kNone && here.size() > bins.size()) break;
      }
      const bool harder =
          most_constrained == kNone || here.size() < bins.size() ||
          (here.size() == bins.size() && item(i).size.memory > item(most_constrained).size.memory);
      if (!harder) continue;
      most_constrained = i;
      bins.swap(here);
      if (bins.empty()) break;
    }
    return most_constrained;
  }

  // Depth-first branch and bound: explores all completions of the partial packing that cost less
  // than the best known one. `open` is the number of unplaced items. Restores all state before it
  // returns.
  void branch(std::size_t open) {
    if (open == 0) {
      keep_if_better();
      return;
    }
    if (steps_ > effort_.limit || !has_enough_room()) return;
    std::vector<Index> bins;
    const Index i = most_constrained(bins);
    if (bins.empty()) {
      if (best_.empty()) blocking_ = i;
      return;
    }
    std::vector<std::tuple<PackingCost, std::uint64_t, Index>> order;
    for (const Index bin : bins) {
      order.emplace_back(cost_with(i, bin), bins_[bin].left.memory, bin);
    }
    std::sort(order.begin(), order.end());
    std::vector<Index> tried;
    for (const auto& [cost, rest, bin] : order) {
      const bool known = std::any_of(tried.begin(), tried.end(), [&, at = bin](Index before) {
        return are_interchangeable(before, at);
      });
      if (known) continue;
      const PackingSize spare = bins_[bin].spare;
      Undo undo = put(i, bin, cost);
      if (best_.empty() || cost_ < best_cost_) branch(open - 1);
      undo_put(i, std::move(undo), spare);
      if (steps_ > effort_.limit || is_goal_reached()) break;
      // This choice is fully explored, so an equivalent item in this bin cannot do better.
      tried.push_back(bin);
      ++nogood(i, bin);
    }
    for (const Index bin : tried) --nogood(i, bin);
  }

  const PackingProblem& problem_;
  const PackingEffort effort_;
  std::uint64_t steps_ = 0;
  bool full_cost_ = false;  // costs include price and memory, not only the count
  bool exact_ = true;       // every count of evictions was proven minimal
  bool priced_ = true;      // every price was proven minimal
  bool fewest_ = false;     // the first pass was completed
  bool cheapest_ = false;   // the second pass was completed

  std::vector<BinState> bins_;
  std::vector<std::optional<Eviction>> evictions_;  // created on first use
  std::vector<Index> bin_of_;
  PackingCost cost_;

  std::vector<Index> best_;
  PackingCost best_cost_;
  Index blocking_ = 0;

  std::vector<Index> item_kind_;
  std::vector<Index> bin_kind_;  // kNone if no other bin is equivalent
  std::vector<std::uint8_t> nogoods_;
};

}  // namespace

PackingCost& PackingCost::operator+=(const PackingCost& other) {
  evictions += other.evictions;
  price += other.price;
  memory += other.memory;
  return *this;
}

PackingCost& PackingCost::operator-=(const PackingCost& other) {
  evictions -= other.evictions;
  price -= other.price;
  memory -= other.memory;
  return *this;
}

PackingResult pack(const PackingProblem& problem, const PackingEffort& effort) {
  return Packer(problem, effort).run();
}

}  // namespace clusterd
