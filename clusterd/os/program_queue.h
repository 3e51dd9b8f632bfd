// ProgramQueue: runs one program repeatedly on a Worker, one run at a time and each with its
// own environment. The duration of a run and the length of the queue are bounded.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/os/worker.h"

namespace clusterd {

struct ProgramQueueOptions {
  std::string program;                          // an absolute path
  std::function<void(const std::string&)> log;  // receives failures, on the loop's thread
  Duration timeout{30'000};                     // after which a run is killed
  std::size_t max_waiting = 1000;               // further runs are dropped
};

class ProgramQueue {
 public:
  ProgramQueue(Loop& loop, ProgramQueueOptions options);
  // Kills the current run and drops the waiting ones. Waits as long as ~Worker() at most.
  ~ProgramQueue();

  // Queues a run without blocking. PATH, HOME and LC_ALL are added; nothing is inherited. Only the
  // loop's thread may call it.
  void run(std::vector<std::string> environment);

 private:
  struct Shared {  // with the jobs, which may outlive this object
    std::atomic<std::size_t> waiting = 0;
    std::atomic<bool> stopping = false;
  };

  const ProgramQueueOptions options_;
  const std::shared_ptr<Shared> shared_ = std::make_shared<Shared>();
  Worker worker_;
};

}  // namespace clusterd
