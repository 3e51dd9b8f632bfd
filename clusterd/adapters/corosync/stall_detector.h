// StallDetector: finds out whether the local Corosync has stopped responding for a while (R10).
//
// It times a query of votequorum, which is the only service that Corosync answers during a ring
// change. The other services wait until a quorum device has voted, and that is not a stall. The
// detector has its own worker and handle, so that such a wait does not hide a stall either. Main
// loop only.
#pragma once

#include <chrono>
#include <memory>
#include <mutex>
#include <optional>

#include "clusterd/adapters/corosync/connection.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"

namespace clusterd::corosync {

class StallDetector {
 public:
  // `loop` outlives the detector.
  explicit StallDetector(Loop& loop) : loop_(loop), worker_(loop) {}
  ~StallDetector() { stop(); }

  // Starts querying a new connection, which the caller keeps open until stop().
  void start(const std::shared_ptr<Connection>& connection);
  // Stops querying, and forgets any stall.
  void stop();
  // Returns whether Corosync has stalled since the last call, including a stall that has not ended.
  // Every stall of more than 2 s is found. Cannot fail.
  [[nodiscard]] bool take_stall();

 private:
  using Clock = std::chrono::steady_clock;
  // Shared with the worker, which times the query itself because the main loop may be busy.
  struct Timing {
    std::mutex mutex;
    std::optional<Clock::time_point> query_began;
    bool stalled = false;
    // Sets `stalled` if the open query is overdue, so that it is counted once. Requires the mutex.
    void note_overdue_query();
  };

  void query();

  Loop& loop_;
  std::weak_ptr<Connection> connection_;
  std::shared_ptr<Timing> timing_;  // null while stopped
  Loop::TimerId timer_ = Loop::kNoTimer;
  Worker worker_;
};

}  // namespace clusterd::corosync
