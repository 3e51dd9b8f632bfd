// StateCache serves read-only requests on another thread, from a copy of the replica.
//
// The main loop renews the copy only if the state has changed and a request needs it, and spends at
// most a tenth of its time on that for each cache. It copies only the changes, unless the previous
// copy is still being read.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>

#include "clusterd/engine/admin/commands/state_copy.h"
#include "clusterd/engine/controller.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/api/read_scope.h"
#include "clusterd/ports/archive.h"
#include "clusterd/ports/loop.h"
#include "clusterd/runtime/recent_status.h"
#include "clusterd/runtime/reserve_watch.h"

namespace clusterd {

// What the caches of one replica have in common. Between requests, they keep only this one copy.
struct StateReaders {
  // Optional. It is called on the reader's thread when a request that took long has been served.
  std::function<void()> after_long_read;
  std::mutex mutex;  // guards `newest`, which only the loop replaces or changes
  std::shared_ptr<ClusterState> newest;
};

class StateCache {
 public:
  struct Source {
    const ClusterState& state;
    LocalView local;
    ClusterTime now;
  };
  static constexpr Duration kDefaultTimeout{2000};
  // `source` returns the current state and is called on the loop. `timeout` limits the wait for the
  // loop. `archive` is passed to serve_query(). Only one thread, which must not be the loop's, may
  // call the functions other than close().
  StateCache(Loop& loop, std::function<Source()> source, Duration timeout = kDefaultTimeout,
             std::shared_ptr<Archive> archive = nullptr,
             std::shared_ptr<StateReaders> readers = std::make_shared<StateReaders>());
  ~StateCache();
  StateCache(const StateCache&) = delete;
  StateCache& operator=(const StateCache&) = delete;

  // Refreshes the copy and returns a reader that keeps it, and must not outlive the cache. If the
  // loop does not respond in time, the reader uses the newest copy and reports it as not synced.
  // Returns null if the loop has never responded. `bindings` are the reader's.
  [[nodiscard]] std::unique_ptr<ReportReader> reader(Bindings bindings = {});
  // Frees the status that the readers share.
  void forget_status() { recent_.clear(); }
  // Serves one request from the state as it is after this call began. Returns
  // ReplyCode::unavailable if the loop does not respond in time.
  [[nodiscard]] ControlReply query(const ControlRequest& request, const Bindings& bindings = {});
  using Visitor = std::function<void(const Source& source, ReserveWatch& reserve)>;
  // Refreshes the copy like reader(), and passes it to `visit`. Does nothing if the loop has
  // never responded.
  void read(const Visitor& visit);
  // Ends all current and future waits for the loop. Any thread may call it.
  void close();

 private:
  using Clock = std::chrono::steady_clock;
  struct Image {
    std::shared_ptr<const ClusterState> state;
    std::shared_ptr<const LocalView> local;
    ClusterTime now;
    Clock::time_point at;
  };
  struct Shared;   // shared with the loop's thread
  struct Reading;  // the copy for one request

  static void copy(Shared& shared);
  // Returns nullopt if the loop did not respond in time.
  [[nodiscard]] std::optional<Image> refresh();
  // Returns null if the loop has never responded.
  [[nodiscard]] std::shared_ptr<const Reading> begin_reading();
  [[nodiscard]] std::unique_ptr<ReportReader> reader_of(std::shared_ptr<const Reading> reading,
                                                        Bindings bindings);
  [[nodiscard]] std::shared_ptr<ScratchState> keep_scratch();

  Loop& loop_;
  const Duration timeout_;
  const std::shared_ptr<Archive> archive_;
  Clock::time_point requested_at_;
  std::shared_ptr<Shared> shared_;
  std::optional<Image> last_;  // without its state
  ReserveWatch reserve_;
  RecentStatus recent_;
  std::weak_ptr<ScratchState> scratch_;
};

}  // namespace clusterd
