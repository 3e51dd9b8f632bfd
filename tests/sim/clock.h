// The clocks of a simulated host, and the timer that wakes its daemon.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>
#include <vector>

#include "tests/sim/world.h"

namespace clusterd::sim {

// A monotonic clock with a random origin and drift, and a wall clock with a random skew.
class SimClock {
 public:
  explicit SimClock(SimEnv& env)
      : queue_(env.queue),
        offset_(env.prng.between(1000, 1000000000)),
        drift_ppm_(env.prng.between(-200, 200)),
        wall_skew_(env.prng.between(-2000, 2000)) {}

  [[nodiscard]] Instant monotonic() const {
    const std::int64_t us = queue_.now().count();
    return Instant(offset_ + Duration((us + us * drift_ppm_ / 1000000) / 1000));
  }
  [[nodiscard]] ClusterTime wall() const {
    constexpr std::int64_t kStartOfRun = 1767225600000;  // 2026-01-01
    return ClusterTime{kStartOfRun + queue_.now().count() / 1000 + wall_skew_.count()};
  }

  void step_wall(Duration by) { wall_skew_ += by; }
  // Sets the speed of the monotonic clock, in thousandths of the true speed, without a jump.
  void set_speed(std::int64_t thousandths) {
    const Instant before = monotonic();
    drift_ppm_ = (thousandths - 1000) * 1000;
    offset_ += before - monotonic();
  }

 private:
  const SimQueue& queue_;
  Duration offset_;
  std::int64_t drift_ppm_;
  Duration wall_skew_;
};

// A one-shot timer. SimQueue cannot remove an action, so the timer reuses those it has queued.
class SimTimer {
 public:
  SimTimer(SimQueue& queue, std::function<void()> action)
      : queue_(queue), action_(std::move(action)) {}

  // Makes the timer fire at `when`, unless it is already set to an earlier time.
  void fire_by(SimTime when) {
    if (when >= due_) return;
    due_ = when;
    enqueue();
  }
  void cancel() { due_ = kNever; }

 private:
  static constexpr SimTime kNever = SimTime::max();

  void enqueue() {
    if (due_ == kNever || (!queued_.empty() && queued_.back() <= due_)) return;
    queued_.push_back(due_);
    queue_.at(due_, [this] {
      queued_.pop_back();
      if (due_ > queue_.now()) return enqueue();
      due_ = kNever;
      action_();
    });
  }

  SimQueue& queue_;
  std::function<void()> action_;
  SimTime due_ = kNever;
  std::vector<SimTime> queued_;  // the times of this timer's queued actions, the earliest last
};

}  // namespace clusterd::sim
