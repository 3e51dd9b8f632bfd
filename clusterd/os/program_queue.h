// ProgramQueue: runs one program repeatedly on a separate thread, one run at a time and each with
// its own environment. The duration of a run and the length of the queue are bounded.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/base/time.h"

namespace clusterd {

struct ProgramQueueOptions {
  std::string program;                          // an absolute path
  std::function<void(const std::string&)> log;  // receives failures, on any thread
  Duration timeout{30'000};                     // after which a run is killed
  std::size_t max_waiting = 1000;               // further runs are dropped
};

class ProgramQueue {
 public:
  explicit ProgramQueue(ProgramQueueOptions options);
  // Kills the current run and drops the waiting ones.
  ~ProgramQueue();
  ProgramQueue(const ProgramQueue&) = delete;
  ProgramQueue& operator=(const ProgramQueue&) = delete;

  // Queues a run without blocking. PATH, HOME and LC_ALL are added; nothing is inherited.
  void run(std::vector<std::string> environment);

 private:
  void work();
  void run_one(std::vector<std::string> environment);
  [[nodiscard]] bool stopping();

  const ProgramQueueOptions options_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::vector<std::string>> waiting_;  // guarded by mutex_, as is stopping_
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace clusterd
