// Reactor: the prober's event loop. It sleeps in epoll until a descriptor is ready, a timer is due
// or another thread posts a task. It also detects stalls of its own thread.
//
// Each round handles descriptors, then tasks, then timers. A reply that has arrived is therefore
// processed before its timeout.
#pragma once

#include <sys/epoll.h>

#include <chrono>
#include <compare>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/mailbox.h"

namespace clusterd::probes {

using Clock = std::chrono::steady_clock;
using Time = Clock::time_point;

// A task queue for other threads. It may outlive the reactor, and then drops all tasks.
class Inbox {
 public:
  using Task = std::function<void()>;
  struct Posted {
    Time at;
    Task task;
  };

  Inbox();

  void post(Task task);
  // Drops all queued and future tasks.
  void close();
  [[nodiscard]] bool closed() const;

  [[nodiscard]] int wake_fd() const { return wakeup_.fd(); }
  [[nodiscard]] std::deque<Posted> take();

 private:
  Wakeup wakeup_;
  mutable std::mutex mutex_;
  std::deque<Posted> tasks_;
  bool closed_ = false;
};

// Except for inbox(), the methods may be called only on the thread that calls run().
class Reactor {
 public:
  using Ready = std::function<void(std::uint32_t events)>;
  struct Timer {
    Time due;
    std::uint64_t number = 0;  // 0: none
    friend auto operator<=>(const Timer&, const Timer&) = default;
  };

  // A stall longer than `late_after` is always detected, and one shorter than half of it never is.
  explicit Reactor(Duration late_after);
  ~Reactor();
  Reactor(const Reactor&) = delete;
  Reactor& operator=(const Reactor&) = delete;

  [[nodiscard]] const std::shared_ptr<Inbox>& inbox() const { return inbox_; }

  // Runs until the inbox is closed.
  void run();
  Timer at(Time due, std::function<void()> task);
  // Cancels the timer, unless it has fired, and resets `timer`.
  void cancel(Timer& timer);
  // Sets the epoll events to wait for on `fd`. Returns false if epoll_ctl fails.
  [[nodiscard]] bool watch(int fd, std::uint32_t events, Ready ready);
  // Stops watching `fd`, if it is watched. Call this before closing it.
  void forget(int fd);
  // Returns true if a stall was detected at or after `since`.
  [[nodiscard]] bool stalled_since(Time since) const { return last_late_ >= since; }

 private:
  struct Watched {
    int fd;
    std::shared_ptr<Ready> ready;
  };

  void round();
  void dispatch(int timeout);
  void run_tasks();
  void run_timers();
  void record_delay(Clock::duration delay);

  const Clock::duration slack_;
  const std::shared_ptr<Inbox> inbox_;
  const Descriptor epoll_;
  std::uint64_t next_ = 1;
  std::map<Timer, std::function<void()>> timers_;
  std::map<std::uint64_t, Watched> watched_;  // by serial number, because descriptors are reused
  std::map<int, std::uint64_t> numbers_;
  Time woke_;
  Time last_late_;
};

}  // namespace clusterd::probes
