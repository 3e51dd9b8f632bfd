// The numbered list of a run's faults and operator commands, drawn before the run starts. Each
// entry has its own seed, so omitting one does not change the others. This allows a violation to be
// shrunk to the few entries that cause it.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/sim/world.h"

namespace clusterd::sim {

// Entry numbers, starting at 1. nullopt selects all entries.
using Selection = std::optional<std::set<std::uint32_t>>;

class Schedule {
 public:
  using Act = std::function<void(Prng&)>;

  void add(SimTime at, std::string what, std::uint64_t seed, Act act);
  // Numbers the entries by time and schedules the selected ones. Must be called only once.
  void start(SimEnv& env, const Selection& only);
  [[nodiscard]] std::uint32_t size() const { return static_cast<std::uint32_t>(entries_.size()); }
  // Returns the names of all entries but the first `count`. Must precede start().
  [[nodiscard]] std::set<std::string> names_after(std::uint32_t count) const;
  // Returns the number of entries that are scheduled before `when`.
  [[nodiscard]] std::uint32_t before(SimTime when) const;

 private:
  struct Entry {
    SimTime at;
    std::string what;
    std::uint64_t seed;
    Act act;
  };
  std::vector<Entry> entries_;
};

}  // namespace clusterd::sim
