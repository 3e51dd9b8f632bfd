// QueryWorker: answers state queries of local clients on a thread of its own, through a Mirror.
//
// The daemon has one worker for each role. Within a worker, each combination of user and request
// type has its own queue and the queues take turns, so that a flood of one request delays another
// by one query at most.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>

#include "clusterd/ports/control.h"
#include "clusterd/runtime/mirror.h"

namespace clusterd {

class QueryWorker {
 public:
  using MakeMirror = std::function<std::unique_ptr<Mirror>()>;

  // `replies` outlives the worker and is called on its thread, as are `make_mirror` and, once at
  // the thread's start, `on_start`.
  QueryWorker(Control& replies, MakeMirror make_mirror, std::function<void()> on_start);
  // Waits for the query in progress. Queued queries are not answered.
  ~QueryWorker();
  QueryWorker(const QueryWorker&) = delete;
  QueryWorker& operator=(const QueryWorker&) = delete;

  // Queues a state query from `uid`. The reply reflects everything that the main loop did before
  // this call, or is ReplyCode::unavailable if the loop does not respond. Any thread may call it.
  // The caller bounds the queue: it limits its connections and cancels the query of a closed one.
  void submit(ClientId client, std::uint32_t uid, ControlRequest request);
  // Removes the query of `client` if it is still queued. Any thread may call it.
  void cancel(ClientId client);

 private:
  struct Query {
    ClientId client;
    ControlRequest request;
  };
  using QueueKey = std::pair<std::uint32_t, std::size_t>;  // uid and request type

  void run();
  [[nodiscard]] Query take_next();

  Control& replies_;
  const MakeMirror make_mirror_;
  std::mutex mutex_;  // guards the next five; only the worker's thread replaces mirror_
  std::map<QueueKey, std::deque<Query>> queues_;  // none of them is empty
  QueueKey last_served_;
  std::unique_ptr<Mirror> mirror_;
  bool stopping_ = false;
  std::condition_variable changed_;
  std::thread thread_;
};

}  // namespace clusterd
