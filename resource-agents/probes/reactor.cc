#include "resource-agents/probes/reactor.h"

#include <algorithm>
#include <array>
#include <utility>

#include "clusterd/base/assert.h"

namespace clusterd::probes {
namespace {

constexpr int kBatch = 256;
constexpr int kBatches = 64;  // limits the batches per round, so that timers are not starved

}  // namespace

Inbox::Inbox() {
  CLUSTERD_ASSERT(wake_fd() >= 0);
}

void Inbox::post(Task task) {
  const std::lock_guard lock(mutex_);
  if (closed_) return;
  tasks_.push_back({Clock::now(), std::move(task)});
  if (tasks_.size() == 1) wakeup_.wake();
}

void Inbox::close() {
  std::deque<Posted> dropped;  // destroyed after the unlock, because a destructor may post
  const std::lock_guard lock(mutex_);
  closed_ = true;
  dropped.swap(tasks_);
  wakeup_.wake();
}

bool Inbox::closed() const {
  const std::lock_guard lock(mutex_);
  return closed_;
}

std::deque<Inbox::Posted> Inbox::take() {
  const std::lock_guard lock(mutex_);
  wakeup_.clear();
  return std::exchange(tasks_, {});
}

Reactor::Reactor(Duration late_after)
    : slack_(late_after / 2),
      inbox_(std::make_shared<Inbox>()),
      epoll_(::epoll_create1(EPOLL_CLOEXEC)),
      woke_(Clock::now()),
      last_late_(Time::min()) {
  CLUSTERD_ASSERT(epoll_);
  // The handler is empty, because every round reads the inbox.
  const bool watching = watch(inbox_->wake_fd(), EPOLLIN, [](std::uint32_t) {});
  CLUSTERD_ASSERT(watching);
}

Reactor::~Reactor() {
  inbox_->close();
}

void Reactor::run() {
  while (!inbox_->closed()) round();
}

// Sleeps for at most `slack_` at a time, so that a stall is detected even if no timer was due.
void Reactor::round() {
  const Time now = Clock::now();
  record_delay(now - woke_);
  int timeout = -1;
  if (!timers_.empty()) {
    const Time until = std::clamp(timers_.begin()->first.due, now, now + slack_);
    timeout = static_cast<int>(std::chrono::ceil<Duration>(until - now).count());
  }
  dispatch(timeout);
  run_tasks();
  run_timers();
}

// Records an overlong sleep before any handler runs, so that the handlers can see the stall.
void Reactor::dispatch(int timeout) {
  const Time begun = Clock::now();
  std::array<epoll_event, kBatch> events{};
  for (int batch = 0; batch < kBatches; ++batch) {
    const int count = ::epoll_wait(epoll_.get(), events.data(), kBatch, batch == 0 ? timeout : 0);
    if (batch == 0) {
      woke_ = Clock::now();
      if (timeout >= 0) record_delay(woke_ - begun - std::chrono::milliseconds(timeout));
    }
    for (int i = 0; i < count; ++i) {
      const epoll_event& event = events[static_cast<std::size_t>(i)];
      const auto found = watched_.find(event.data.u64);
      if (found == watched_.end()) continue;
      const std::shared_ptr<Ready> ready = found->second.ready;  // the handler may call forget()
      (*ready)(event.events);
    }
    if (count < kBatch) return;
  }
}

void Reactor::run_tasks() {
  for (Inbox::Posted& posted : inbox_->take()) {
    if (inbox_->closed()) return;
    record_delay(Clock::now() - posted.at);
    posted.task();
  }
}

// Runs only the timers that are due on entry, so that a repeating timer cannot starve descriptors.
void Reactor::run_timers() {
  const Time now = Clock::now();
  while (!timers_.empty() && timers_.begin()->first.due <= now && !inbox_->closed()) {
    record_delay(Clock::now() - woke_);
    const auto task = std::move(timers_.begin()->second);
    timers_.erase(timers_.begin());
    task();
  }
}

void Reactor::record_delay(Clock::duration delay) {
  if (delay > slack_) last_late_ = Clock::now();
}

Reactor::Timer Reactor::at(Time due, std::function<void()> task) {
  const Timer timer{due, next_++};
  timers_.emplace(timer, std::move(task));
  return timer;
}

void Reactor::cancel(Timer& timer) {
  if (timer.number != 0) timers_.erase(timer);
  timer = {};
}

bool Reactor::watch(int fd, std::uint32_t events, Ready ready) {
  const auto known = numbers_.find(fd);
  const std::uint64_t number = known == numbers_.end() ? next_++ : known->second;
  epoll_event event{};
  event.events = events;
  event.data.u64 = number;
  const int operation = known == numbers_.end() ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
  if (::epoll_ctl(epoll_.get(), operation, fd, &event) != 0) return false;
  numbers_[fd] = number;
  watched_.insert_or_assign(number, Watched{fd, std::make_shared<Ready>(std::move(ready))});
  return true;
}

void Reactor::forget(int fd) {
  const auto known = numbers_.find(fd);
  if (known == numbers_.end()) return;
  ::epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, fd, nullptr);
  watched_.erase(known->second);
  numbers_.erase(known);
}

}  // namespace clusterd::probes
