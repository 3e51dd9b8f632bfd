// ControlService: the two control sockets, and the routing of their requests (decision 0027).
//
// Queries of the cluster state go to a worker thread for the client's role and never reach the main
// loop. All other requests need Permission::administer, and are posted to the main loop.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "clusterd/adapters/control/control_server.h"
#include "clusterd/model/event.h"
#include "clusterd/ports/loop.h"
#include "clusterd/ports/metrics.h"
#include "clusterd/runtime/log_limiter.h"
#include "clusterd/runtime/query_worker.h"

namespace clusterd::node_daemon {

class ControlService final : public Control {
 public:
  // The clients of both sockets have lower numbers.
  static constexpr ClientId kFirstWebhookClient{3ULL << 61};

  struct Hooks {
    QueryWorker::MakeCache make_cache;   // called on a worker's thread
    std::function<void(Event)> consume;  // a ClientRequest or ClientGone, on the main loop
    std::function<void(const std::string& line)> warn;  // on the main loop
    std::function<void(ClientId, const ControlReply&)> reply_to_webhook;  // on the main loop
  };

  // `loop` and `metrics` outlive the service, and the loop does not run after its destruction.
  ControlService(Loop& loop, Metrics& metrics, const std::string& run_dir, Hooks hooks);
  ~ControlService() override;

  // Creates the sockets and begins to serve them. Fails if a socket cannot be created.
  [[nodiscard]] Status start();
  // May be called from any thread.
  void reply(ClientId client, const ControlReply& reply) override;
  // Returns the number of open connections.
  [[nodiscard]] std::size_t clients() const { return admin_.clients() + public_.clients(); }

 private:
  static constexpr std::size_t kRoles = static_cast<std::size_t>(Role::user) + 1;

  [[nodiscard]] control::ControlHandlers handlers();
  void route(ClientId client, const control::ControlPeer& peer, ControlRequest request);
  void post(Event event);

  Loop& loop_;
  Metrics& metrics_;
  const Hooks hooks_;
  std::atomic<std::size_t> posted_ = 0;  // events that the main loop has not consumed yet
  std::array<LogLimiter, kRoles> log_limiters_;
  control::ControlServer admin_;
  control::ControlServer public_;
  std::array<std::unique_ptr<QueryWorker>, kRoles> workers_;
};

}  // namespace clusterd::node_daemon
