#include "clusterd/os/worker.h"

#include <pthread.h>

#include <atomic>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>
#include <utility>

#include "clusterd/os/start_thread.h"

namespace clusterd {

struct Worker::Shared {
  std::mutex mutex;  // guards all other fields
  std::condition_variable changed;
  std::deque<std::function<Completion()>> jobs;
  bool stopping = false;
  bool ended = false;
  Loop* loop = nullptr;  // null once the Worker is destroyed
};

Worker::Worker(Loop& loop) : shared_(std::make_shared<Shared>()) {
  shared_->loop = &loop;
  start_thread_without_signals([shared = shared_] { run(shared); }).detach();
}

Worker::~Worker() {
  std::unique_lock<std::mutex> lock(shared_->mutex);
  shared_->stopping = true;
  shared_->loop = nullptr;
  shared_->changed.notify_all();
  shared_->changed.wait_for(lock, std::chrono::seconds(2), [&] { return shared_->ended; });
}

void Worker::submit(std::function<Completion()> job) {
  const std::lock_guard<std::mutex> lock(shared_->mutex);
  shared_->jobs.push_back(std::move(job));
  shared_->changed.notify_all();
}

void Worker::run(const std::shared_ptr<Shared>& shared) {
  std::unique_lock<std::mutex> lock(shared->mutex);
  for (;;) {
    shared->changed.wait(lock, [&] { return shared->stopping || !shared->jobs.empty(); });
    if (shared->jobs.empty()) break;
    const auto job = std::move(shared->jobs.front());
    shared->jobs.pop_front();
    lock.unlock();
    Completion completion = job();
    lock.lock();
    // Completions refer to the Worker's owner, so they must not run after its destruction.
    if (shared->loop == nullptr) continue;
    shared->loop->post([weak = std::weak_ptr<Shared>(shared), done = std::move(completion)] {
      if (const auto still = weak.lock()) {
        {
          const std::lock_guard<std::mutex> guard(still->mutex);
          if (still->loop == nullptr) return;
        }
        done();
      }
    });
  }
  shared->ended = true;
  shared->changed.notify_all();
}

}  // namespace clusterd
