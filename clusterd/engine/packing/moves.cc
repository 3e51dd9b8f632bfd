#include "clusterd/engine/packing/moves.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "clusterd/engine/packing/eviction.h"

namespace clusterd {

Layout::Layout(const std::vector<PackingSize>& capacities) {
  for (const PackingSize& capacity : capacities) bins_.push_back({capacity, {}, {}, {}});
  std::vector<Index>& own = partitions_.emplace_back(bins_.size());
  std::iota(own.begin(), own.end(), Index{0});
}

Layout::Index Layout::add_partition(std::vector<Index> domains) {
  partitions_.push_back(std::move(domains));
  return static_cast<Index>(partitions_.size() - 1);
}

Layout::Index Layout::add(LayoutItem item, Index bin) {
  const auto index = static_cast<Index>(items_.size());
  items_.push_back(std::move(item));
  bin_of_.push_back(kNoBin);
  put(index, bin);
  return index;
}

void Layout::separate(Index a, Index b, Index partition) {
  items_[a].apart.push_back({b, partition});
  items_[b].apart.push_back({a, partition});
}

void Layout::put(Index item, Index bin) {
  const LayoutItem& moved = items_[item];
  const auto position = [&](std::vector<Index>& list) {
    return std::lower_bound(list.begin(), list.end(), item, [&](Index a, Index b) {
      return std::pair(items_[a].size.memory, a) < std::pair(items_[b].size.memory, b);
    });
  };
  if (const Index old = std::exchange(bin_of_[item], bin); old != kNoBin) {
    Bin& from = bins_[old];
    from.used = from.used - moved.size;
    if (moved.evictable) from.evictable = from.evictable - moved.size;
    if (moved.movable) from.movable.erase(position(from.movable));
  }
  if (bin == kNoBin) return;
  Bin& to = bins_[bin];
  to.used = to.used + moved.size;
  if (moved.evictable) to.evictable = to.evictable + moved.size;
  if (moved.movable) to.movable.insert(position(to.movable), item);
}

void Layout::pin(Index item) {
  const Index bin = bin_of_[item];
  put(item, kNoBin);
  items_[item].movable = items_[item].evictable = false;
  put(item, bin);
}

bool Layout::conflicts(const PackingSpread& rule, Index bin) const {
  const std::vector<Index>& domains = partitions_[rule.partition];
  const Index other = bin_of_[rule.item];
  return other != kNoBin && domains[other] == domains[bin];
}

namespace {

// The arrival of the goal's items, or of one moving item, in a bin.
struct Arrival {
  const std::uint32_t* items = nullptr;
  std::size_t count = 0;
  PackingSize size;
  MoveGoal::Target target;
  bool evicts = false;
};

Arrival arrival_of(const MoveGoal& goal, const MoveGoal::Target& target) {
  return {goal.items.data(), goal.items.size(), goal.size, target, goal.evicts};
}

// The move must outlive the result.
Arrival arrival_of(const Layout& layout, const Move& move) {
  return {&move.item, 1, layout.item(move.item).size, {move.to, 0}, false};
}

// Returns how much has to leave the bin.
PackingSize shortage(const Layout& layout, const Arrival& arrival) {
  const Layout::Bin& bin = layout.bin(arrival.target.bin);
  const PackingSize used = arrival.evicts ? bin.used - bin.evictable : bin.used;
  return excess(used + arrival.size, bin.capacity + PackingSize{arrival.target.extra_memory, 0});
}

bool is_evicted(const Layout& layout, const Arrival& arrival, std::uint32_t item) {
  return arrival.evicts && layout.item(item).evictable && layout.bin_of(item) == arrival.target.bin;
}

// Returns the items that anti-affinity puts in the way, sorted.
std::vector<std::uint32_t> conflicting_items(const Layout& layout, const Arrival& arrival) {
  std::vector<std::uint32_t> items;
  for (std::size_t i = 0; i < arrival.count; ++i) {
    for (const PackingSpread& rule : layout.item(arrival.items[i]).apart) {
      if (layout.conflicts(rule, arrival.target.bin) && !is_evicted(layout, arrival, rule.item)) {
        items.push_back(rule.item);
      }
    }
  }
  std::sort(items.begin(), items.end());
  items.erase(std::unique(items.begin(), items.end()), items.end());
  return items;
}

bool can_arrive(const Layout& layout, const Arrival& arrival) {
  return shortage(layout, arrival) == PackingSize{} && conflicting_items(layout, arrival).empty();
}

class MoveSearch {
 public:
  using Index = Layout::Index;

  MoveSearch(Layout& layout, const MoveGoal& goal, const Destinations& destinations)
      : layout_(layout), goal_(goal), destinations_(destinations) {}

  std::optional<MovePlan> run(std::uint64_t& steps) {
    const std::uint64_t limit = steps / 2;
    for (Index item = 0; item < layout_.items(); ++item) {
      if (!layout_.item(item).movable) continue;
      max_vcpus_ = std::max(max_vcpus_, layout_.item(item).size.vcpus);
    }
    std::vector<std::size_t> fewest;
    for (const MoveGoal::Target& target : goal_.targets) {
      fewest.push_back(departures(arrival_of(goal_, target), {}));
    }
    for (std::size_t length = 0; length <= kMaxMoves && !best_; ++length) {
      std::vector<MoveGoal::Target> targets;
      for (std::size_t i = 0; i < fewest.size(); ++i) {
        if (fewest[i] <= length && length <= fewest[i] + kMaxDetours) {
          targets.push_back(goal_.targets[i]);
        }
      }
      // Each length gets half of what is left, so that one hopeless bin cannot use up everything.
      const std::uint64_t available = (limit - std::min(limit, steps_)) / 2;
      for (const MoveGoal::Target& target : targets) {
        target_ = target;
        deadline_ = steps_ + available / targets.size();
        extend(length);
      }
    }
    steps -= std::min(limit, steps_);
    return std::move(best_);
  }

 private:
  static constexpr std::size_t kImpossible = kMaxMoves + 1;

  // Returns a lower bound for the number of items that must move to allow the arrival, besides
  // those in `gone`.
  std::size_t departures(const Arrival& arrival, const std::vector<Index>& gone) {
    const auto is_gone = [&](Index item) { return std::ranges::count(gone, item) != 0; };
    const Index bin = arrival.target.bin;
    std::size_t conflicts = 0;
    for (const Index item : conflicting_items(layout_, arrival)) {
      if (!layout_.item(item).movable) return kImpossible;
      if (!is_gone(item)) ++conflicts;
    }
    PackingSize missing = shortage(layout_, arrival);
    for (const Index item : gone) {
      if (layout_.bin_of(item) == bin) missing = excess(missing, layout_.item(item).size);
    }
    const auto for_vcpus = static_cast<std::size_t>((missing.vcpus + max_vcpus_ - 1) / max_vcpus_);
    std::size_t for_memory = 0;
    const std::vector<Index>& movable = layout_.bin(bin).movable;
    for (auto item = movable.rbegin(); missing.memory != 0; ++item) {
      if (item == movable.rend() || for_memory == kMaxMoves) return kImpossible;
      ++steps_;
      if (is_gone(*item) || is_evicted(layout_, arrival, *item)) continue;
      missing = excess(missing, layout_.item(*item).size);
      ++for_memory;
    }
    return std::max({conflicts, for_vcpus, for_memory});
  }

  // Continues the sequence with the pending moves and at most `spare` others.
  void extend(std::size_t spare) {
    ++steps_;
    if (pending_.empty()) {
      const Arrival arrival = arrival_of(goal_, target_);
      if (!can_arrive(layout_, arrival)) return enable(arrival, spare);
      best_ = MovePlan{moves_, target_};
      best_memory_ = memory_;
      return;
    }
    const Move move = pending_.back();
    const Index from = layout_.bin_of(move.item);
    if (from == move.to) return;
    const Arrival arrival = arrival_of(layout_, move);
    if (!can_arrive(layout_, arrival)) return enable(arrival, spare);
    pending_.pop_back();
    moves_.push_back(move);
    layout_.put(move.item, move.to);
    extend(spare);
    layout_.put(move.item, from);
    moves_.pop_back();
    pending_.push_back(move);
  }

  // Tries each move of each item that is in the way of the arrival.
  void enable(const Arrival& arrival, std::size_t spare) {
    if (spare == 0 || departures(arrival, {}) > spare) return;
    std::vector<Index> items = conflicting_items(layout_, arrival);
    if (shortage(layout_, arrival) != PackingSize{}) {
      const std::vector<Index> conflicts = items;
      for (const Index item : layout_.bin(arrival.target.bin).movable) {
        if (std::ranges::count(conflicts, item) != 0) continue;
        if (!is_evicted(layout_, arrival, item)) items.push_back(item);
      }
    }
    steps_ += 1 + items.size() / 8;
    for (const Index item : items) {
      const std::uint64_t memory = layout_.item(item).size.memory;
      const auto is_worthwhile = [&] {
        return steps_ < deadline_ && (!best_ || memory_ + memory < best_memory_);
      };
      if (!is_worthwhile() || !may_suffice(arrival, item, spare - 1)) continue;
      steps_ += layout_.bins();
      for (const Index to : ordered_destinations(item)) {
        if (!is_worthwhile()) break;
        if (to == layout_.bin_of(item)) continue;
        pending_.push_back({item, to});
        memory_ += memory;
        extend(spare - 1);
        memory_ -= memory;
        pending_.pop_back();
      }
    }
  }

  // The bins that accept the item at once come first, because the others cost much more work.
  std::vector<Index> ordered_destinations(Index item) {
    std::vector<Index> bins = destinations_(item);
    std::stable_partition(bins.begin(), bins.end(), [&](Index to) {
      const Move move{item, to};
      return can_arrive(layout_, arrival_of(layout_, move));
    });
    return bins;
  }

  // Returns whether `spare` further moves may allow the arrival and the goal if the item moves.
  bool may_suffice(const Arrival& arrival, Index item, std::size_t spare) {
    std::vector<Index> gone{item};
    if (departures(arrival, gone) > spare) return false;
    for (const Move& move : pending_) gone.push_back(move.item);
    return pending_.empty() || departures(arrival_of(goal_, target_), gone) <= spare;
  }

  Layout& layout_;
  const MoveGoal& goal_;
  const Destinations& destinations_;
  std::uint64_t max_vcpus_ = 1;  // of a movable item
  MoveGoal::Target target_;
  std::vector<Move> moves_;    // done
  std::vector<Move> pending_;  // each is needed for the one before it, and the first for the goal
  std::uint64_t memory_ = 0;   // of the items in both lists
  std::optional<MovePlan> best_;
  std::uint64_t best_memory_ = 0;
  std::uint64_t steps_ = 0;
  std::uint64_t deadline_ = 0;  // in steps
};

}  // namespace

std::optional<MovePlan> find_moves(Layout& layout, const MoveGoal& goal,
                                   const Destinations& destinations, std::uint64_t& steps) {
  return MoveSearch(layout, goal, destinations).run(steps);
}

bool is_feasible(Layout& layout, const MoveGoal& goal, const MovePlan& plan) {
  bool valid = true;
  std::vector<Move> undo;
  for (const Move& move : plan.moves) {
    valid = valid && can_arrive(layout, arrival_of(layout, move));
    undo.push_back({move.item, layout.bin_of(move.item)});
    layout.put(move.item, move.to);
  }
  valid = valid && can_arrive(layout, arrival_of(goal, plan.target));
  for (auto move = undo.rbegin(); move != undo.rend(); ++move) layout.put(move->item, move->to);
  return valid;
}

}  // namespace clusterd
