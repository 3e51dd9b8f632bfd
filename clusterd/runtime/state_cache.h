// StateCache serves read-only requests on another thread, from a copy of the replica.
//
// The main loop copies the state (25 ms with 6,400 VMs) only if it has changed and a request needs
// it, and spends at most a tenth of its time on that.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>

#include "clusterd/engine/controller.h"
#include "clusterd/model/api/control.h"
#include "clusterd/ports/archive.h"
#include "clusterd/ports/loop.h"
#include "clusterd/runtime/reserve_watch.h"

namespace clusterd {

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
  // call responder() and query().
  StateCache(Loop& loop, std::function<Source()> source, Duration timeout = kDefaultTimeout,
             std::shared_ptr<Archive> archive = nullptr);
  ~StateCache();
  StateCache(const StateCache&) = delete;
  StateCache& operator=(const StateCache&) = delete;

  // Serves any number of requests from the same copy, with the preconditions of serve_query().
  using Responder = std::function<ControlReply(const ControlRequest& request)>;
  // Refreshes the copy and returns a responder that is valid until the next refresh. If the loop
  // does not respond in time, the responder uses the previous copy and reports it as not synced.
  [[nodiscard]] Responder responder();
  // Serves one request from the state as it is after this call began. Returns
  // ReplyCode::unavailable if the loop does not respond in time.
  [[nodiscard]] ControlReply query(const ControlRequest& request);
  // Ends all current and future waits for the loop. Any thread may call it.
  void close();

 private:
  using Clock = std::chrono::steady_clock;
  struct Image {
    std::shared_ptr<const ClusterState> state;
    LocalView local;
    ClusterTime now;
    Clock::time_point at;
  };
  struct Shared;  // shared with the loop's thread

  static void copy(Shared& shared);
  // Returns false if the loop did not respond in time.
  [[nodiscard]] bool refresh();
  void adopt(Image fresh);
  [[nodiscard]] ControlReply serve(const ControlRequest& request, bool current);

  Loop& loop_;
  const Duration timeout_;
  const std::shared_ptr<Archive> archive_;
  Clock::time_point requested_at_;
  std::shared_ptr<Shared> shared_;
  std::optional<Image> image_;
  ReserveWatch reserve_;
};

}  // namespace clusterd
