#include "clusterd/adapters/qb/main_loop.h"

#include <poll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <utility>

namespace clusterd::qb {
namespace {

std::chrono::nanoseconds thread_cpu_time() {
  timespec used{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

}  // namespace

Result<std::unique_ptr<MainLoop>> MainLoop::create() {
  qb_loop_t* loop = qb_loop_create();
  if (loop == nullptr) return Error{"cannot create the libqb main loop"};
  const int timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
  std::unique_ptr<MainLoop> made(new MainLoop(loop, timer_fd));
  MainLoop* self = made.get();
  if (self->posted_.fd() < 0 || timer_fd < 0) {
    return Error{std::strerror(errno)}.in("cannot create the main loop");
  }
  // Work that a batch posts runs in the next round, so that it cannot starve other sources.
  const Status wakes = self->add_fd(self->posted_.fd(), [self](FdEvent) {
    for (auto& work : self->posted_.take()) work();
  });
  if (!wakes) return wakes.error();
  const Status expires = self->add_fd(timer_fd, [self](FdEvent) { self->run_due(); });
  if (!expires) return expires.error();
  return made;
}

MainLoop::~MainLoop() {
  for (auto& [number, entry] : signals_) qb_loop_signal_del(loop_, entry->handle);
  for (auto& [fd, handler] : fds_) qb_loop_poll_del(loop_, fd);
  qb_loop_destroy(loop_);
}

Status MainLoop::add_fd(int fd, std::function<void(FdEvent)> on_event) {
  if (fds_.contains(fd)) return Error{"descriptor " + std::to_string(fd) + " is already watched"};
  const std::int32_t rc = qb_loop_poll_add(loop_, QB_LOOP_MED, fd, POLLIN, this, dispatch_fd);
  if (rc != 0) {
    return Error{"cannot watch descriptor " + std::to_string(fd) + ": " + std::strerror(-rc)};
  }
  fds_[fd] = std::make_shared<std::function<void(FdEvent)>>(std::move(on_event));
  return ok_status();
}

void MainLoop::remove_fd(int fd) {
  if (fds_.erase(fd) != 0) qb_loop_poll_del(loop_, fd);
}

std::int32_t MainLoop::dispatch_fd(std::int32_t fd, std::int32_t revents, void* self) noexcept {
  auto* loop = static_cast<MainLoop*>(self);
  const auto found = loop->fds_.find(fd);
  if (found == loop->fds_.end()) return 0;
  const FdHandler handler = found->second;  // a copy, because the handler may remove itself
  const bool gone = (revents & (POLLHUP | POLLERR | POLLNVAL)) != 0;
  const auto before = thread_cpu_time();
  (*handler)(gone ? FdEvent::hung_up : FdEvent::readable);
  loop->longest_turn_ = std::max(loop->longest_turn_, thread_cpu_time() - before);
  return 0;
}

Loop::TimerId MainLoop::add_timer(Duration after, std::function<void()> on_expiry) {
  const Due due(std::chrono::steady_clock::now() + std::max(after, Duration(0)), ++last_timer_);
  const auto added = timers_.emplace(due, std::move(on_expiry)).first;
  due_.emplace(due.second, due);
  if (added == timers_.begin()) set_alarm();
  return due.second;
}

void MainLoop::cancel_timer(TimerId timer) {
  const auto found = due_.find(timer);
  if (found == due_.end()) return;
  timers_.erase(found->second);
  due_.erase(found);
}

// The alarm of a cancelled timer still fires, which is harmless.
void MainLoop::set_alarm() {
  const std::chrono::nanoseconds at = timers_.begin()->first.first.time_since_epoch();
  const auto seconds = std::chrono::floor<std::chrono::seconds>(at);
  itimerspec alarm{};
  alarm.it_value = {seconds.count(), (at - seconds).count()};
  const int rc = timerfd_settime(timer_fd_.get(), TFD_TIMER_ABSTIME, &alarm, nullptr);
  CLUSTERD_ASSERT(rc == 0);  // it fails only for invalid arguments
}

void MainLoop::run_due() {
  std::uint64_t count = 0;
  [[maybe_unused]] const ssize_t got = ::read(timer_fd_.get(), &count, sizeof count);
  // Timers that these callbacks add run in the next round, so that they cannot starve descriptors.
  const Due last(std::chrono::steady_clock::now(), last_timer_);
  while (!timers_.empty() && timers_.begin()->first <= last) {
    const auto timer = timers_.extract(timers_.begin());
    due_.erase(timer.key().second);
    timer.mapped()();
  }
  if (!timers_.empty()) set_alarm();
}

void MainLoop::post(std::function<void()> work) {
  posted_.post(std::move(work));
}

Status MainLoop::on_signal(int signal, std::function<void()> on_arrival) {
  auto& entry = signals_[signal];
  if (entry) {
    entry->on_arrival = std::move(on_arrival);
    return ok_status();
  }
  entry = std::make_unique<Signal>();
  entry->loop = this;
  entry->on_arrival = std::move(on_arrival);
  const std::int32_t rc =
      qb_loop_signal_add(loop_, QB_LOOP_HIGH, signal, entry.get(), dispatch_signal, &entry->handle);
  if (rc == 0) return ok_status();
  signals_.erase(signal);
  return Error{"cannot watch signal " + std::to_string(signal) + ": " + std::strerror(-rc)};
}

std::int32_t MainLoop::dispatch_signal(std::int32_t, void* entry) noexcept {
  const std::function<void()> on_arrival = static_cast<Signal*>(entry)->on_arrival;
  on_arrival();
  return 0;
}

void MainLoop::run() {
  // qb_loop_run() ignores an earlier qb_loop_stop().
  if (!stop_requested_) qb_loop_run(loop_);
  stop_requested_ = false;
}

void MainLoop::stop() {
  stop_requested_ = true;
  qb_loop_stop(loop_);
}

}  // namespace clusterd::qb
