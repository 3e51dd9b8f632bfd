#include "resource-agents/libvirt/connection/worker_pool.h"

#include <pthread.h>

#include <algorithm>
#include <system_error>
#include <vector>

namespace clusterd::libvirt {

WorkerPool::WorkerPool(MakeSession make_session, WorkerOptions options)
    : state_(std::make_shared<State>()) {
  state_->make_session = std::move(make_session);
  state_->options = options;
  timer_ = std::thread([state = state_] { timer_loop(state); });
}

void WorkerPool::shut_down() {
  if (std::exchange(shut_down_, true)) return;
  {
    std::unique_lock lock(state_->mutex);
    state_->stopping = true;
    for (auto& queue : state_->waiting) queue.clear();
    state_->deadlines.clear();
    state_->timed.clear();
    for (auto& queued : state_->work_queued) queued.notify_all();
    state_->timer.notify_all();
    state_->thread_ended.wait_for(lock, state_->options.shutdown_timeout, [&] {
      return std::all_of(state_->live.begin(), state_->live.end(),
                         [](std::size_t n) { return n == 0; });
    });
  }
  timer_.join();
}

std::optional<WorkerPool::Lane> WorkerPool::lane_of(const Work& work) {
  if (!work.vm) return std::nullopt;
  switch (work.kind) {
    case WorkKind::start:
    case WorkKind::stop:
    case WorkKind::forced_stop:
      return Lane{0, *work.vm};
    case WorkKind::query:
      return Lane{1, *work.vm};
    case WorkKind::agent:
    case WorkKind::slow_agent:
      return Lane{3, *work.vm};
    case WorkKind::faulty_guest:
      return Lane{4, *work.vm};
    case WorkKind::dump:
      return Lane{5, *work.vm};
    case WorkKind::firmware:
      return Lane{6, *work.vm};
    case WorkKind::reconfigure:
      return Lane{2, *work.vm};
    case WorkKind::snapshots:
      return Lane{7, *work.vm};
    case WorkKind::blocker_search:
      return Lane{8, *work.vm};
    case WorkKind::connection_check:
    case WorkKind::flood_search:
      break;
  }
  return std::nullopt;
}

void WorkerPool::submit(Work work) {
  const auto kind = static_cast<std::size_t>(work.kind);
  auto item = std::make_shared<Item>();
  item->work = std::move(work);
  const std::lock_guard lock(state_->mutex);
  if (state_->stopping) return;
  state_->waiting[kind].push_back(item);
  // The timer sleeps until the first deadline, so a later one need not wake it.
  const auto added = state_->deadlines.emplace(item->work.deadline, item);
  if (added == state_->deadlines.begin()) state_->timer.notify_one();
  const bool enough_idle = state_->idle[kind] >= state_->waiting[kind].size();
  if (!enough_idle && state_->live[kind] < state_->options.threads[kind]) {
    try {
      // Detached, because a thread inside a libvirt call can be neither joined nor interrupted.
      std::thread([state = state_, kind] { work_loop(state, kind); }).detach();
      ++state_->live[kind];
    } catch (const std::system_error&) {
      // The item waits for an existing thread, or expires.
    }
  }
  state_->work_queued[kind].notify_one();
}

void WorkerPool::call_at(Clock::time_point due, std::function<void()> task) {
  const auto item = std::make_shared<Item>();
  item->work.expired = std::move(task);
  const std::lock_guard lock(state_->mutex);
  if (state_->stopping) return;
  state_->timed.insert(item);
  const auto added = state_->deadlines.emplace(due, item);
  if (added == state_->deadlines.begin()) state_->timer.notify_one();
}

std::size_t WorkerPool::stuck() const {
  const std::lock_guard lock(state_->mutex);
  return state_->stuck;
}

std::size_t WorkerPool::threads() const {
  const std::lock_guard lock(state_->mutex);
  std::size_t sum = 0;
  for (const std::size_t n : state_->live) sum += n;
  return sum;
}

std::size_t WorkerPool::waiting() const {
  const std::lock_guard lock(state_->mutex);
  std::size_t sum = 0;
  for (const auto& queue : state_->waiting) sum += queue.size();
  return sum;
}

// Removes and returns the first item whose lane is free, and marks the lane busy. May return null.
WorkerPool::ItemPtr WorkerPool::take(State& state, std::size_t kind) {
  auto& queue = state.waiting[kind];
  for (auto it = queue.begin(); it != queue.end(); ++it) {
    const auto lane = lane_of((*it)->work);
    if (lane && state.busy.count(*lane) != 0) continue;
    ItemPtr item = *it;
    queue.erase(it);
    if (lane) state.busy.insert(*lane);
    item->begun = true;
    return item;
  }
  return nullptr;
}

// Closing a connection can block too, so the thread counts as live until this returns.
void WorkerPool::close_session(std::unique_lock<std::mutex>& lock,
                               std::unique_ptr<Session>& session) {
  if (!session) return;
  lock.unlock();
  session.reset();
  lock.lock();
}

void WorkerPool::work_loop(const std::shared_ptr<State>& state, std::size_t kind) {
  ::pthread_setname_np(::pthread_self(), "libvirt-worker");
  std::unique_ptr<Session> session;
  std::unique_lock lock(state->mutex);
  auto end = Clock::now() + state->options.idle;
  while (!state->stopping) {
    if (const ItemPtr item = take(*state, kind)) {
      run_item(*state, lock, *item, session);
      end = Clock::now() + state->options.idle;
      continue;
    }
    // The thread stays while items are waiting for their lanes.
    if (Clock::now() >= end && state->waiting[kind].empty()) {
      close_session(lock, session);
      if (state->waiting[kind].empty()) break;
      continue;
    }
    ++state->idle[kind];
    state->work_queued[kind].wait_until(lock,
                                        std::max(end, Clock::now() + state->options.idle / 10));
    --state->idle[kind];
  }
  close_session(lock, session);
  --state->live[kind];
  state->thread_ended.notify_all();
}

void WorkerPool::run_item(State& state, std::unique_lock<std::mutex>& lock, Item& item,
                          std::unique_ptr<Session>& session) {
  lock.unlock();
  if (!session) session = state.make_session();
  if (!item.ticket.claimed()) item.work.run(*session, item.ticket);
  lock.lock();
  if (item.stuck) --state.stuck;
  if (const auto lane = lane_of(item.work)) free_lane(state, *lane);
}

// Wakes a thread of each kind that has a waiting item. Searching for those that wait for this lane
// would take quadratic time when the work for thousands of VMs is queued at once.
void WorkerPool::free_lane(State& state, const Lane& lane) {
  state.busy.erase(lane);
  for (std::size_t kind = 0; kind < kWorkKinds; ++kind) {
    if (!state.waiting[kind].empty()) state.work_queued[kind].notify_one();
  }
}

void WorkerPool::timer_loop(const std::shared_ptr<State>& state) {
  std::unique_lock lock(state->mutex);
  while (!state->stopping) {
    if (state->deadlines.empty()) {
      state->timer.wait(lock);
      continue;
    }
    const auto first = state->deadlines.begin();
    const auto due = first->first;
    ItemPtr item = first->second.lock();
    if (!item || item->ticket.claimed()) {
      state->deadlines.erase(first);
    } else if (due <= Clock::now()) {
      state->deadlines.erase(first);
      state->timed.erase(item);
      expire(*state, lock, *item);
    } else {
      item.reset();  // work that ends meanwhile must release what it has captured
      state->timer.wait_until(lock, due);
    }
  }
}

void WorkerPool::expire(State& state, std::unique_lock<std::mutex>& lock, Item& item) {
  if (!item.ticket.claim()) return;
  if (item.begun) {
    item.stuck = true;
    ++state.stuck;
  } else if (item.work.run) {  // a task of call_at() is in no queue
    auto& queue = state.waiting[static_cast<std::size_t>(item.work.kind)];
    const auto same = [&](const ItemPtr& other) { return other.get() == &item; };
    if (const auto found = std::ranges::find_if(queue, same); found != queue.end()) {
      queue.erase(found);
    }
  }
  lock.unlock();
  if (item.work.expired) item.work.expired();
  lock.lock();
}

}  // namespace clusterd::libvirt
