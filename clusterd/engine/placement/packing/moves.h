// Finds a shortest sequence of moves that makes room in a bin
// (docs/design/placement.md#making-room).
//
// Items move one at a time, and each move must be valid when it happens: the target has room for
// the item and holds none of its conflicts. Two full bins therefore cannot exchange items.
//
// The search works backwards from the goal. To enable a move, it moves an item that is in the way,
// and that move may have to be enabled in the same manner. Iterative deepening (Korf 1985) finds a
// shortest sequence first, and a count of the items that must leave a bin prunes the search.
// scheduler/room_model.h maps nodes and VMs to these terms.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <vector>

#include "clusterd/engine/placement/packing/packing.h"

namespace clusterd {

inline constexpr std::uint32_t kNoBin = std::numeric_limits<std::uint32_t>::max();

// The longest sequence.
inline constexpr std::size_t kMaxMoves = 8;
// How many moves a sequence may have beyond the fewest that must leave the goal's bin.
inline constexpr std::size_t kMaxDetours = 3;

struct LayoutItem {
  PackingSize size;
  bool movable = false;
  bool evictable = false;  // is not in the way of a goal that evicts
  // The items that must be in another domain of a partition; symmetric.
  std::vector<PackingSpread> apart = {};
};

// Items in bins. A bin may be overfull.
class BinLayout {
 public:
  using Index = std::uint32_t;

  // Partition 0 has one domain for each bin.
  explicit BinLayout(const std::vector<PackingSize>& capacities);

  // Adds a partition with the domain of each bin, and returns its number.
  Index add_partition(std::vector<Index> domains);
  // Adds an item to a bin, which may be kNoBin, and returns its number.
  Index add(LayoutItem item, Index bin);
  // Records that two different items must be in different domains of the partition.
  void separate(Index a, Index b, Index partition);
  // Moves the item without any check.
  void put(Index item, Index bin);
  // Makes the item neither movable nor evictable.
  void pin(Index item);

  [[nodiscard]] const LayoutItem& item(Index item) const { return items_[item]; }
  [[nodiscard]] Index bin_of(Index item) const { return bin_of_[item]; }
  [[nodiscard]] Index bins() const { return static_cast<Index>(bins_.size()); }
  [[nodiscard]] std::size_t items() const { return items_.size(); }

  struct Bin {
    PackingSize capacity;
    PackingSize used;
    PackingSize evictable;       // a part of `used`
    std::vector<Index> movable;  // by memory, ascending
  };
  [[nodiscard]] const Bin& bin(Index bin) const { return bins_[bin]; }
  // Returns whether the other item of the rule is in the same domain as the bin.
  [[nodiscard]] bool conflicts(const PackingSpread& rule, Index bin) const;
  // Returns whether the two bins are in the same domain of the partition.
  [[nodiscard]] bool in_same_domain(Index partition, Index a, Index b) const;

 private:
  std::vector<LayoutItem> items_;
  std::vector<Index> bin_of_;
  std::vector<Bin> bins_;
  std::vector<std::vector<Index>> partitions_;
};

// Items that need one bin together.
struct MoveGoal {
  struct Target {
    std::uint32_t bin = 0;
    std::uint64_t extra_memory = 0;  // the goal may exceed the bin's capacity by this much
  };
  std::vector<std::uint32_t> items;  // not movable, and in none of the targets
  PackingSize size;
  std::vector<Target> targets;  // of equally good sequences, the one for the earliest is chosen
  bool evicts = false;
};

struct Move {
  std::uint32_t item = 0;
  std::uint32_t to = 0;
  friend bool operator==(const Move&, const Move&) = default;
};

struct MovePlan {
  std::vector<Move> moves;  // in order; empty if the goal already fits
  MoveGoal::Target target;
};

// Returns the bins to which a movable item may move, the best first. The result must stay valid.
using Destinations = std::function<const std::vector<std::uint32_t>&(std::uint32_t item)>;

// Returns a shortest sequence after which the goal fits, and of those the one that moves the least
// memory. Deducts its work from `steps`, of which it uses at most half. If that is not enough, the
// sequence may not be the best, or be missed. Leaves the layout as it was.
[[nodiscard]] std::optional<MovePlan> find_moves(BinLayout& layout, const MoveGoal& goal,
                                                 const Destinations& destinations,
                                                 std::uint64_t& steps);

// One of several goals that arrive after all moves.
struct JointGoal {
  MoveGoal goal;
  // The goal already fits its first target. Only the last move may take that room, so the goal can
  // still arrive there if any move fails.
  bool fits = false;
};

struct JointPlan {
  std::vector<Move> moves;                // in order; empty if the goals already fit together
  std::vector<MoveGoal::Target> targets;  // by goal
};

// Returns a shortest sequence of at most `max_moves` after which all goals fit together. Earlier
// goals get their earliest possible target. Limits its work as find_moves() does, and leaves the
// layout as it was.
[[nodiscard]] std::optional<JointPlan> find_joint_moves(BinLayout& layout,
                                                        const std::vector<JointGoal>& goals,
                                                        std::size_t max_moves,
                                                        const Destinations& destinations,
                                                        std::uint64_t& steps);

// Returns whether every move has room at its time. Leaves the layout as it was.
[[nodiscard]] bool is_feasible(BinLayout& layout, const std::vector<Move>& moves);

// Returns whether every move has room at its time, and the goal fits afterwards. Leaves the layout
// as it was.
[[nodiscard]] bool is_feasible(BinLayout& layout, const MoveGoal& goal, const MovePlan& plan);

}  // namespace clusterd
