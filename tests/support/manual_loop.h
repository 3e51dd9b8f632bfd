// A main loop that runs nothing by itself.
#pragma once

#include <condition_variable>
#include <functional>
#include <map>
#include <mutex>
#include <utility>
#include <vector>

#include "clusterd/ports/loop.h"

namespace clusterd::test {

// The test decides when the posted work and the newest timer of each duration run.
struct ManualLoop final : Loop {
  Status add_fd(int, std::function<void(FdEvent)>) override { return ok_status(); }
  void remove_fd(int) override {}
  void cancel_timer(TimerId) override {}
  TimerId add_timer(Duration after, std::function<void()> on_expiry) override {
    timers[after] = std::move(on_expiry);
    return 1;
  }
  void post(std::function<void()> work) override {
    const std::lock_guard<std::mutex> lock(mutex);
    posted.push_back(std::move(work));
    changed.notify_all();
  }
  void run_posted() {
    std::unique_lock<std::mutex> lock(mutex);
    changed.wait(lock, [&] { return !posted.empty(); });
    const auto all = std::exchange(posted, {});
    lock.unlock();
    for (const auto& work : all) work();
  }

  std::map<Duration, std::function<void()>> timers;
  std::mutex mutex;
  std::condition_variable changed;
  std::vector<std::function<void()>> posted;
};

}  // namespace clusterd::test
