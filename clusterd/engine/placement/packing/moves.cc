#include "clusterd/engine/placement/packing/moves.h"

#include <algorithm>
#include <numeric>
#include <span>
#include <utility>

#include "clusterd/engine/placement/packing/eviction.h"

namespace clusterd {

BinLayout::BinLayout(const std::vector<PackingSize>& capacities) {
  for (const PackingSize& capacity : capacities) bins_.push_back({capacity, {}, {}, {}});
  std::vector<Index>& own = partitions_.emplace_back(bins_.size());
  std::iota(own.begin(), own.end(), Index{0});
}

BinLayout::Index BinLayout::add_partition(std::vector<Index> domains) {
  partitions_.push_back(std::move(domains));
  return static_cast<Index>(partitions_.size() - 1);
}

BinLayout::Index BinLayout::add(LayoutItem item, Index bin) {
  const auto index = static_cast<Index>(items_.size());
  items_.push_back(std::move(item));
  bin_of_.push_back(kNoBin);
  put(index, bin);
  return index;
}

void BinLayout::separate(Index a, Index b, Index partition) {
  items_[a].apart.push_back({b, partition});
  items_[b].apart.push_back({a, partition});
}

void BinLayout::put(Index item, Index bin) {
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

void BinLayout::pin(Index item) {
  const Index bin = bin_of_[item];
  put(item, kNoBin);
  items_[item].movable = items_[item].evictable = false;
  put(item, bin);
}

bool BinLayout::conflicts(const PackingSpread& rule, Index bin) const {
  const Index other = bin_of_[rule.item];
  return other != kNoBin && in_same_domain(rule.partition, other, bin);
}

bool BinLayout::in_same_domain(Index partition, Index a, Index b) const {
  return partitions_[partition][a] == partitions_[partition][b];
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
Arrival arrival_of(const BinLayout& layout, const Move& move) {
  return {&move.item, 1, layout.item(move.item).size, {move.to, 0}, false};
}

// Returns how much has to leave the bin.
PackingSize shortage(const BinLayout& layout, const Arrival& arrival) {
  const BinLayout::Bin& bin = layout.bin(arrival.target.bin);
  const PackingSize used = arrival.evicts ? bin.used - bin.evictable : bin.used;
  return excess(used + arrival.size, bin.capacity + PackingSize{arrival.target.extra_memory, 0});
}

bool is_evicted(const BinLayout& layout, const Arrival& arrival, std::uint32_t item) {
  return arrival.evicts && layout.item(item).evictable && layout.bin_of(item) == arrival.target.bin;
}

bool is_in_the_way(const BinLayout& layout, const Arrival& arrival, const PackingSpread& rule) {
  return layout.conflicts(rule, arrival.target.bin) && !is_evicted(layout, arrival, rule.item);
}

// Sets `items` to those that anti-affinity puts in the way, sorted.
void find_conflicting_items(const BinLayout& layout, const Arrival& arrival,
                            std::vector<std::uint32_t>& items) {
  items.clear();
  for (std::size_t i = 0; i < arrival.count; ++i) {
    for (const PackingSpread& rule : layout.item(arrival.items[i]).apart) {
      if (is_in_the_way(layout, arrival, rule)) items.push_back(rule.item);
    }
  }
  if (items.size() < 2) return;
  std::sort(items.begin(), items.end());
  items.erase(std::unique(items.begin(), items.end()), items.end());
}

bool can_arrive(const BinLayout& layout, const Arrival& arrival) {
  if (shortage(layout, arrival) != PackingSize{}) return false;
  for (std::size_t i = 0; i < arrival.count; ++i) {
    for (const PackingSpread& rule : layout.item(arrival.items[i]).apart) {
      if (is_in_the_way(layout, arrival, rule)) return false;
    }
  }
  return true;
}

// Adds the goal to the one in `by_bin` that has the same target, which is its only one.
void join(std::vector<MoveGoal>& by_bin, const MoveGoal& goal, const MoveGoal::Target& target) {
  const auto same = std::ranges::find_if(
      by_bin, [&](const MoveGoal& other) { return other.targets.front().bin == target.bin; });
  if (same == by_bin.end()) return by_bin.push_back({goal.items, goal.size, {target}, goal.evicts});
  same->items.insert(same->items.end(), goal.items.begin(), goal.items.end());
  same->size = same->size + goal.size;
  same->evicts = same->evicts && goal.evicts;
  std::uint64_t& extra_memory = same->targets.front().extra_memory;
  extra_memory = std::min(extra_memory, target.extra_memory);
}

// `by_bin` must outlive the result.
std::vector<Arrival> arrivals_of(const std::vector<MoveGoal>& by_bin) {
  std::vector<Arrival> arrivals;
  for (const MoveGoal& goal : by_bin) arrivals.push_back(arrival_of(goal, goal.targets.front()));
  return arrivals;
}

// Performs one search. A hopeless one takes all of its steps in every plan, so the steps reuse
// their lists and allocate no memory.
class MoveSearch {
 public:
  using Index = BinLayout::Index;

  MoveSearch(BinLayout& layout, const Destinations& destinations)
      : layout_(layout), destinations_(destinations), known_destinations_(layout.items()) {
    for (Index item = 0; item < layout_.items(); ++item) {
      if (!layout_.item(item).movable) continue;
      max_vcpus_ = std::max(max_vcpus_, layout_.item(item).size.vcpus);
    }
  }

  std::optional<MovePlan> run(const MoveGoal& goal, std::uint64_t& steps) {
    const std::uint64_t limit = steps / 2;
    choices_.resize(kMaxMoves);
    std::vector<std::size_t> fewest;
    for (const MoveGoal::Target& target : goal.targets) {
      fewest.push_back(departures(arrival_of(goal, target), {}));
    }
    for (std::size_t length = 0; length <= kMaxMoves && !best_; ++length) {
      std::vector<MoveGoal::Target> targets;
      for (std::size_t i = 0; i < fewest.size(); ++i) {
        if (fewest[i] <= length && length <= fewest[i] + kMaxDetours) {
          targets.push_back(goal.targets[i]);
        }
      }
      // Each length gets half of what is left, so that one hopeless bin cannot use up everything.
      const std::uint64_t available = (limit - std::min(limit, steps_)) / 2;
      for (const MoveGoal::Target& target : targets) {
        arrivals_ = {arrival_of(goal, target)};
        deadline_ = steps_ + available / targets.size();
        extend(length);
      }
    }
    steps -= std::min(limit, steps_);
    return std::move(best_);
  }

  std::optional<JointPlan> run(const std::vector<JointGoal>& goals, std::size_t max_moves,
                               std::uint64_t& steps) {
    const std::uint64_t limit = steps / 2;
    choices_.resize(max_moves);
    std::vector<MoveGoal> fitting;
    for (const JointGoal& one : goals) {
      if (one.fits) join(fitting, one.goal, one.goal.targets.front());
    }
    fallbacks_ = arrivals_of(fitting);
    std::optional<JointPlan> plan;
    for (std::size_t length = 0; length <= max_moves && !plan; ++length) {
      deadline_ = steps_ + (limit - std::min(limit, steps_)) / 2;
      std::vector<MoveGoal::Target> targets;
      if (assign(goals, {}, targets, length)) plan = JointPlan{best_->moves, std::move(targets)};
    }
    steps -= std::min(limit, steps_);
    return plan;
  }

 private:
  static constexpr std::size_t kImpossible = kMaxMoves + 1;

  // What one call of enable() tries.
  struct Choices {
    std::vector<Index> items;
    std::vector<Index> bins;
  };

  // Extends `targets` to all goals, so that `length` moves let them arrive, and leaves these moves
  // in best_. `by_bin` has the goals that have a target. It is searched before it is extended,
  // because further goals cannot make it easier.
  bool assign(const std::vector<JointGoal>& goals, const std::vector<MoveGoal>& by_bin,
              std::vector<MoveGoal::Target>& targets, std::size_t length) {
    arrivals_ = arrivals_of(by_bin);
    best_.reset();
    extend(length);
    if (!best_ || targets.size() == goals.size()) return best_.has_value();
    const MoveGoal& goal = goals[targets.size()].goal;
    for (const MoveGoal::Target& target : goal.targets) {
      steps_ += 8 * (1 + by_bin.size());
      if (steps_ >= deadline_) break;
      if (conflicts_with_goals(goal, target.bin, by_bin)) continue;
      std::vector<MoveGoal> more = by_bin;
      join(more, goal, target);
      targets.push_back(target);
      if (assign(goals, more, targets, length)) return true;
      targets.pop_back();
    }
    return false;
  }

  [[nodiscard]] bool conflicts_with_goals(const MoveGoal& goal, Index bin,
                                          const std::vector<MoveGoal>& by_bin) const {
    for (const Index item : goal.items) {
      for (const PackingSpread& rule : layout_.item(item).apart) {
        for (const MoveGoal& other : by_bin) {
          if (std::ranges::count(other.items, rule.item) == 0) continue;
          if (layout_.in_same_domain(rule.partition, other.targets.front().bin, bin)) return true;
        }
      }
    }
    return false;
  }

  // Returns a lower bound for the number of items that must move to allow the arrival, besides
  // those in `gone`.
  std::size_t departures(const Arrival& arrival, std::span<const Index> gone) {
    const auto is_gone = [&](Index item) { return std::ranges::count(gone, item) != 0; };
    const Index bin = arrival.target.bin;
    std::size_t conflicts = 0;
    find_conflicting_items(layout_, arrival, conflicts_);
    for (const Index item : conflicts_) {
      if (!layout_.item(item).movable) return kImpossible;
      if (!is_gone(item)) ++conflicts;
    }
    PackingSize missing = shortage(layout_, arrival);
    for (const Index item : gone) {
      if (layout_.bin_of(item) == bin) missing = excess(missing, layout_.item(item).size);
    }
    const auto for_vcpus =
        static_cast<std::size_t>(missing.vcpus == 0 ? 0 : (missing.vcpus - 1) / max_vcpus_ + 1);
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
      for (const Arrival& arrival : arrivals_) {
        if (!can_arrive(layout_, arrival)) return enable(arrival, spare);
      }
      best_ = MovePlan{moves_, arrivals_.empty() ? MoveGoal::Target{} : arrivals_.front().target};
      best_memory_ = memory_;
      return;
    }
    const Move move = pending_.back();
    const Index from = layout_.bin_of(move.item);
    if (from == move.to) return;
    const Arrival arrival = arrival_of(layout_, move);
    if (!can_arrive(layout_, arrival)) return enable(arrival, spare);
    const auto is_lost = [&](const Arrival& fallback) { return !can_arrive(layout_, fallback); };
    if (!moves_.empty() && std::ranges::any_of(fallbacks_, is_lost)) return;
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
    Choices& choices = choices_[spare - 1];
    std::vector<Index>& items = choices.items;
    find_conflicting_items(layout_, arrival, conflicts_);
    items = conflicts_;
    if (shortage(layout_, arrival) != PackingSize{}) {
      for (const Index item : layout_.bin(arrival.target.bin).movable) {
        if (std::ranges::count(conflicts_, item) != 0) continue;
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
      order_destinations(item, choices.bins);
      for (const Index to : choices.bins) {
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
  void order_destinations(Index item, std::vector<Index>& bins) {
    const std::vector<Index>*& known = known_destinations_[item];
    if (known == nullptr) known = &destinations_(item);
    bins.clear();
    blocked_bins_.clear();
    for (const Index to : *known) {
      const Move move{item, to};
      (can_arrive(layout_, arrival_of(layout_, move)) ? bins : blocked_bins_).push_back(to);
    }
    bins.insert(bins.end(), blocked_bins_.begin(), blocked_bins_.end());
  }

  // Returns whether `spare` further moves may allow the arrival and the goal if the item moves.
  bool may_suffice(const Arrival& arrival, Index item, std::size_t spare) {
    gone_.clear();
    gone_.push_back(item);
    if (departures(arrival, gone_) > spare) return false;
    for (const Move& move : pending_) gone_.push_back(move.item);
    const auto is_near = [&](const Arrival& goal) { return departures(goal, gone_) <= spare; };
    return pending_.empty() || std::ranges::all_of(arrivals_, is_near);
  }

  BinLayout& layout_;
  const Destinations& destinations_;
  std::vector<const std::vector<Index>*> known_destinations_;  // by item; null until needed
  std::uint64_t max_vcpus_ = 1;                                // of a movable item
  std::vector<Arrival> arrivals_;                              // of the goals, in different bins
  std::vector<Arrival> fallbacks_;                             // must be possible before each move
  std::vector<Move> moves_;                                    // done
  std::vector<Move> pending_;  // each is needed for the one before it, and the first for the goal
  std::uint64_t memory_ = 0;   // of the items in both lists
  std::optional<MovePlan> best_;
  std::uint64_t best_memory_ = 0;
  std::uint64_t steps_ = 0;
  std::uint64_t deadline_ = 0;    // in steps
  std::vector<Choices> choices_;  // by the number of spare moves, which each nested call reduces
  // These lists are not needed across a nested call.
  std::vector<Index> conflicts_;
  std::vector<Index> blocked_bins_;
  std::vector<Index> gone_;
};

// Returns whether every move has room at its time, and `arrival`, if any, is possible afterwards.
bool replay(BinLayout& layout, const std::vector<Move>& moves,
            const std::optional<Arrival>& arrival) {
  bool valid = true;
  std::vector<Move> undo;
  for (const Move& move : moves) {
    valid = valid && can_arrive(layout, arrival_of(layout, move));
    undo.push_back({move.item, layout.bin_of(move.item)});
    layout.put(move.item, move.to);
  }
  valid = valid && (!arrival || can_arrive(layout, *arrival));
  for (auto move = undo.rbegin(); move != undo.rend(); ++move) layout.put(move->item, move->to);
  return valid;
}

}  // namespace

std::optional<MovePlan> find_moves(BinLayout& layout, const MoveGoal& goal,
                                   const Destinations& destinations, std::uint64_t& steps) {
  return MoveSearch(layout, destinations).run(goal, steps);
}

std::optional<JointPlan> find_joint_moves(BinLayout& layout, const std::vector<JointGoal>& goals,
                                          std::size_t max_moves, const Destinations& destinations,
                                          std::uint64_t& steps) {
  return MoveSearch(layout, destinations).run(goals, max_moves, steps);
}

bool is_feasible(BinLayout& layout, const std::vector<Move>& moves) {
  return replay(layout, moves, std::nullopt);
}

bool is_feasible(BinLayout& layout, const MoveGoal& goal, const MovePlan& plan) {
  return replay(layout, plan.moves, arrival_of(goal, plan.target));
}

}  // namespace clusterd
