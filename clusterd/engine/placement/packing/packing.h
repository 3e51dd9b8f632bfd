// An exact, deterministic solver for vector bin packing with conflicts.
//
// Items have two dimensions, memory and vCPUs, and bins have different sizes. Each item has a list
// of eligible bins, and some pairs of items may not share a bin. A bin may have occupants, which
// can be evicted at a cost to make room. scheduler/packing_model.h maps nodes and VMs to these
// terms.
//
// The problem is NP-hard, so the solver has three stages:
// 1. Greedy heuristics (best-fit and worst-fit decreasing) quickly find most packings.
// 2. Counting bounds quickly prove that most infeasible problems are infeasible.
// 3. Branch and bound decides the rest, within a work limit.
// A problem that is undecided at the limit is reported as `unknown`; the solver never guesses.
//
// Sources: Johnson 1974 for the heuristics; Martello and Toth 1990, chapter 8, for the bounds.
#pragma once

#include <algorithm>
#include <compare>
#include <cstdint>
#include <limits>
#include <optional>
#include <vector>

namespace clusterd {

// Takes the place of the index of an item or a bin if there is none.
inline constexpr std::uint32_t kNone = std::numeric_limits<std::uint32_t>::max();
// The result of a sum or a product that does not fit.
inline constexpr std::uint64_t kSaturated = std::numeric_limits<std::uint64_t>::max();

// Returns whether an ascending list has the index.
[[nodiscard]] inline bool contains(const std::vector<std::uint32_t>& sorted, std::uint32_t index) {
  return std::binary_search(sorted.begin(), sorted.end(), index);
}

struct PackingSize {
  std::uint64_t memory = 0;  // bytes
  std::uint64_t vcpus = 0;

  [[nodiscard]] bool fits_in(const PackingSize& room) const {
    return memory <= room.memory && vcpus <= room.vcpus;
  }
  friend bool operator==(const PackingSize&, const PackingSize&) = default;
  friend PackingSize operator+(const PackingSize& a, const PackingSize& b) {
    return {a.memory + b.memory, a.vcpus + b.vcpus};
  }
  // Precondition: b fits in a.
  friend PackingSize operator-(const PackingSize& a, const PackingSize& b) {
    return {a.memory - b.memory, a.vcpus - b.vcpus};
  }
};

// An occupant that must be evicted if the item is placed in its bin.
struct PackingConflict {
  std::uint32_t bin = 0;
  std::uint32_t occupant = 0;
  friend auto operator<=>(const PackingConflict&, const PackingConflict&) = default;
};

// Another item whose bin must be in a different domain of PackingProblem::partitions[partition].
struct PackingSpread {
  std::uint32_t item = 0;
  std::uint32_t partition = 0;
  friend auto operator<=>(const PackingSpread&, const PackingSpread&) = default;
};

struct PackingItem {
  PackingSize size;
  std::vector<std::uint32_t> bins;         // the eligible bins, sorted
  std::vector<std::uint32_t> apart;        // the items that may not share its bin; symmetric
  std::vector<PackingConflict> conflicts;  // sorted
  std::vector<PackingSpread> spread = {};  // symmetric; each of these items is also in `apart`
};

struct PackingOccupant {
  PackingSize size;
  std::uint64_t price = 0;  // among equally large sets of evictions, the cheapest is chosen
};

struct PackingBin {
  PackingSize room;  // the capacity if all occupants are evicted
  std::vector<PackingOccupant> occupants;
};

struct PackingProblem {
  std::vector<PackingItem> items;
  std::vector<PackingBin> bins;
  // Each partition divides the bins into domains, and holds the domain of each bin.
  std::vector<std::vector<std::uint32_t>> partitions = {};
};

// The cost of evictions, compared lexicographically.
struct PackingCost {
  std::uint64_t evictions = 0;
  std::uint64_t price = 0;
  std::uint64_t memory = 0;

  friend auto operator<=>(const PackingCost&, const PackingCost&) = default;
  PackingCost& operator+=(const PackingCost& other);
  PackingCost& operator-=(const PackingCost& other);
};

enum class PackingStatus : std::uint8_t { fits, does_not_fit, unknown };
constexpr PackingStatus enum_last(PackingStatus) {
  return PackingStatus::unknown;
}

struct PackingResult {
  PackingStatus status = PackingStatus::unknown;
  std::vector<std::uint32_t> bin_of;  // by item; empty unless the status is `fits`
  // The sorted occupants to evict, by bin. Empty unless the status is `fits`.
  std::vector<std::vector<std::uint32_t>> evicted;
  PackingCost cost;
  bool fewest = false;    // proven: no packing has fewer evictions
  bool cheapest = false;  // proven: no packing costs less
  // An item that could not be placed. Set unless the status is `fits`.
  std::optional<std::uint32_t> blocking;
  std::uint64_t steps = 0;  // the work done: one step examines one bin for one item
};

// The default work limit, in steps. It takes a few tens of milliseconds.
constexpr std::uint64_t kPackingSteps = 2'000'000;

enum class PackingGoal : std::uint8_t {
  any,       // stop at the first packing
  cheapest,  // continue with cheaper packings until the work limit
};

struct PackingEffort {
  std::uint64_t limit = kPackingSteps;
  PackingGoal goal = PackingGoal::cheapest;
};

// Places all items. The status does not depend on the goal. Preconditions: all indices are valid,
// `bins` and `conflicts` are sorted, `apart` is symmetric and does not contain the item itself, and
// the sums of all sizes and of all prices are below 2^64.
[[nodiscard]] PackingResult pack(const PackingProblem& problem, const PackingEffort& effort = {});

}  // namespace clusterd
