// The simulator's event queue and virtual clock. Actions run in order of time, then of insertion,
// so one seed always produces the same run. The resolution is a microsecond, although the engine
// counts milliseconds, because the order of messages within a millisecond matters.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <vector>

namespace clusterd::sim {

using SimTime = std::chrono::microseconds;  // since the start of the run

class SimQueue {
 public:
  [[nodiscard]] SimTime now() const { return now_; }
  [[nodiscard]] std::uint64_t executed() const { return executed_; }
  // Returns a hash of the times of all executed actions. The multiplier is the FNV-1a prime.
  [[nodiscard]] std::uint64_t fingerprint() const { return fingerprint_; }

  // Schedules an action. A time in the past is treated as the current time.
  void at(SimTime when, std::function<void()> action);
  void after(SimTime delay, std::function<void()> action) { at(now_ + delay, std::move(action)); }

  // Runs the next action if it is due at or before `limit`. Returns false if there is none.
  bool step(SimTime limit);
  // Advances the clock. No action may be due before `when`.
  void advance_to(SimTime when);

 private:
  struct Item {
    SimTime when;
    std::size_t action;  // an index into actions_, so that reordering only moves numbers
  };

  // Sorted with the next action last. Most actions are due within a millisecond and are inserted
  // near the end, which is faster than a heap.
  std::vector<Item> items_;
  std::vector<std::function<void()>> actions_;
  std::vector<std::size_t> free_;  // unused indexes of actions_
  SimTime now_{0};
  std::uint64_t executed_ = 0;
  std::uint64_t fingerprint_ = 0;
};

}  // namespace clusterd::sim
