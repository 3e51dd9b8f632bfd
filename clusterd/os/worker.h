// Worker: a thread for calls that have no timeout, such as calls to Corosync or to a disk, so that
// they cannot block the main loop.
#pragma once

#include <functional>
#include <memory>

#include "clusterd/ports/loop.h"

namespace clusterd {

class Worker {
 public:
  explicit Worker(Loop& loop);
  // Waits up to two seconds for the queued jobs. A job that hangs is abandoned.
  ~Worker();
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  // Runs `job` on the worker's thread, after the earlier jobs. The completion that it returns runs
  // on the loop's thread, unless this object has been destroyed by then.
  using Completion = std::function<void()>;
  void submit(std::function<Completion()> job);

 private:
  struct Shared;
  static void run(const std::shared_ptr<Shared>& shared);
  std::shared_ptr<Shared> shared_;
};

}  // namespace clusterd
