// MainLoop: implements the Loop port with libqb's qb_loop.
//
// It does not use libqb's timers, which count whole milliseconds and busy-wait for the remainder
// (0.4 ms of processor time for each timer with libqb 2.0).
//
// libqb's signal handlers are global, so a process has at most one MainLoop.
#pragma once

#include <qb/qbloop.h>

#include <chrono>
#include <functional>
#include <map>
#include <memory>

#include "clusterd/os/descriptor.h"
#include "clusterd/os/mailbox.h"
#include "clusterd/ports/loop.h"

namespace clusterd::qb {

class MainLoop final : public Loop {
 public:
  [[nodiscard]] static Result<std::unique_ptr<MainLoop>> create();
  ~MainLoop() override;
  MainLoop(const MainLoop&) = delete;
  MainLoop& operator=(const MainLoop&) = delete;

  [[nodiscard]] Status add_fd(int fd, std::function<void(FdEvent)> on_event) override;
  void remove_fd(int fd) override;
  TimerId add_timer(Duration after, std::function<void()> on_expiry) override;
  void cancel_timer(TimerId timer) override;
  void post(std::function<void()> work) override;

  // Calls `on_arrival` on the loop, not in the signal handler. Replaces an earlier function for the
  // same signal. Fails if libqb cannot watch the signal.
  [[nodiscard]] Status on_signal(int signal, std::function<void()> on_arrival);

  // Runs until stop(). Returns at once if stop() was called before.
  void run();
  void stop();
  // Returns the most processor time that the loop has used without checking for new input.
  [[nodiscard]] std::chrono::nanoseconds longest_turn() const { return longest_turn_; }

 private:
  using Due = std::pair<std::chrono::steady_clock::time_point, TimerId>;
  struct Signal {
    MainLoop* loop = nullptr;
    qb_loop_signal_handle handle = nullptr;
    std::function<void()> on_arrival;
  };
  using FdHandler = std::shared_ptr<std::function<void(FdEvent)>>;

  MainLoop(qb_loop_t* loop, int timer_fd) : loop_(loop), timer_fd_(timer_fd) {}
  void run_due();
  void set_alarm();
  static std::int32_t dispatch_fd(std::int32_t fd, std::int32_t revents, void* self) noexcept;
  static std::int32_t dispatch_signal(std::int32_t signal, void* entry) noexcept;

  qb_loop_t* loop_;
  const Descriptor timer_fd_;  // readable when the first of timers_ is due
  bool stop_requested_ = false;
  std::chrono::nanoseconds longest_turn_{0};
  TimerId last_timer_ = kNoTimer;
  std::map<int, FdHandler> fds_;
  std::map<Due, std::function<void()>> timers_;
  std::map<TimerId, Due> due_;  // the keys of timers_
  std::map<int, std::unique_ptr<Signal>> signals_;
  Mailbox<std::function<void()>> posted_;
};

}  // namespace clusterd::qb
