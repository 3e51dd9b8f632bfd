// QueryWorker serves the state queries of local clients from a StateCache, on its own thread.
//
// The daemon has two workers for root and for each role, one of them for quick queries
// (model/api/query_cost.h). Within a worker, each combination of user and request type has its own
// queue. The queues are served round-robin, so that a flood in one queue delays another by at most
// one query.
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

#include "clusterd/model/config/roles.h"
#include "clusterd/ports/control.h"
#include "clusterd/runtime/state_cache.h"

namespace clusterd {

class QueryWorker {
 public:
  using MakeCache = std::function<std::unique_ptr<StateCache>()>;

  // The replies have only what `role` may read. `replies` must outlive the worker. `replies`,
  // `make_cache` and `on_start` are called on the worker's thread, `on_start` once when it starts.
  QueryWorker(Role role, Control& replies, MakeCache make_cache, std::function<void()> on_start);
  // Waits for the query in progress. Queued queries get no reply.
  ~QueryWorker();
  QueryWorker(const QueryWorker&) = delete;
  QueryWorker& operator=(const QueryWorker&) = delete;

  // Queues a state query from `uid`. The reply reflects everything that the main loop did before
  // this call, or is ReplyCode::unavailable if the loop does not respond. Any thread may call it.
  // The caller bounds the queue: it limits its connections and cancels the query of a closed one.
  void submit(ClientId client, std::uint32_t uid, ControlRequest request, Bindings bindings = {});
  // Removes the query of `client` if it is still queued. Any thread may call it.
  void cancel(ClientId client);

 private:
  struct Query {
    ClientId client;
    ControlRequest request;
    Bindings bindings;
  };
  using QueueKey = std::pair<std::uint32_t, std::size_t>;  // uid and request type

  void run();
  [[nodiscard]] Query take_next();

  const Role role_;
  Control& replies_;
  const MakeCache make_cache_;
  std::mutex mutex_;  // guards the next four; only the worker's thread replaces cache_
  std::map<QueueKey, std::deque<Query>> queues_;  // none of them is empty
  QueueKey last_served_;
  std::unique_ptr<StateCache> cache_;
  bool stopping_ = false;
  std::condition_variable changed_;
  std::thread thread_;
};

}  // namespace clusterd
