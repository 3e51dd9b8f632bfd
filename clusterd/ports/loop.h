// Loop: the main loop's interface for adapters: descriptors, timers and work from other threads.
//
// All callbacks run on the loop's thread, one at a time, and must not block or throw. Timers are
// relative and monotonic.
#pragma once

#include <cstdint>
#include <functional>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"

namespace clusterd {

// After `hung_up` the peer has closed its end, but unread data may remain.
enum class FdEvent { readable, hung_up };

class Loop {
 public:
  using TimerId = std::uint64_t;
  static constexpr TimerId kNoTimer = 0;

  virtual ~Loop() = default;

  // Calls `on_event` for as long as the descriptor is readable or hung up (level-triggered). The
  // caller owns the descriptor and must call remove_fd() before closing it. Fails if the descriptor
  // cannot be watched or is already being watched.
  [[nodiscard]] virtual Status add_fd(int fd, std::function<void(FdEvent)> on_event) = 0;
  virtual void remove_fd(int fd) = 0;
  // Starts a one-shot timer. Returns an id that is never reused and is never kNoTimer.
  virtual TimerId add_timer(Duration after, std::function<void()> on_expiry) = 0;
  // Has no effect if the timer has already expired, or if the id is kNoTimer.
  virtual void cancel_timer(TimerId timer) = 0;
  // Queues work for the loop. This is the only call that other threads may make. The work of one
  // thread runs in order.
  virtual void post(std::function<void()> work) = 0;
};

}  // namespace clusterd
