#include "clusterd/adapters/http/slow_lane.h"

#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <exception>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <tuple>
#include <utility>

#include "clusterd/os/start_thread.h"

namespace clusterd::http {

SlowLane::SlowLane(SlowRequests requests, std::function<std::uint64_t()> count_changes)
    : requests_(std::move(requests)),
      count_changes_(std::move(count_changes)),
      thread_(start_thread_without_signals([this] { run(); })) {}

SlowLane::~SlowLane() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

void SlowLane::submit(const std::string& kind, const HttpRequest& request, MHD_Connection* client,
                      bool compress) {
  const std::lock_guard lock(mutex_);
  auto& queue = queues_[kind];
  const auto same = std::ranges::find(queue, request, &Job::request);
  Job& job = same == queue.end() ? queue.emplace_back(Job{request, {}}) : *same;
  job.waiting.push_back(client);
  job.compress = job.compress || compress;
  changed_.notify_all();
}

void SlowLane::run() {
  constexpr std::chrono::seconds kIdleAfter{5};
  constexpr int kNice = 5;  // affects only this thread
  ::setpriority(PRIO_PROCESS, 0, kNice);
  const auto has_work = [this] { return stopping_ || !queues_.empty(); };
  std::string last_kind;
  for (;;) {
    std::unique_lock lock(mutex_);
    if (!changed_.wait_for(lock, kIdleAfter, has_work)) {
      lock.unlock();
      requests_.on_idle();
      lock.lock();
      changed_.wait(lock, has_work);
    }
    if (stopping_) return;
    auto next = queues_.upper_bound(last_kind);
    if (next == queues_.end()) next = queues_.begin();
    last_kind = next->first;
    Job job = std::move(next->second.front());
    next->second.pop_front();
    if (next->second.empty()) queues_.erase(next);
    lock.unlock();
    build(job);
    finished_.post(std::move(job));
  }
}

void SlowLane::build(Job& job) const {
  const auto begin = std::chrono::steady_clock::now();
  job.change = count_changes_();
  try {
    auto response = std::make_shared<PreparedResponse>(requests_.get(job.request));
    if (job.compress) std::ignore = response->compressed();
    job.response = std::move(response);
  } catch (const std::exception& error) {
    job.error = error.what();
  }
  job.took = std::chrono::ceil<Duration>(std::chrono::steady_clock::now() - begin);
}

}  // namespace clusterd::http
