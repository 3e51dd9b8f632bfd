// ControlService: the two control sockets, and the authorization and routing of the requests of
// all front ends (docs/design/interfaces.md#the-control-socket and
// docs/design/access.md#roles-and-credentials).
//
// Queries of the cluster state go to a worker thread for the client's role and never reach the main
// loop. All other requests need at least the role operator, and are posted to the main loop.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "clusterd/adapters/control/control_server.h"
#include "clusterd/audit/audit_trail.h"
#include "clusterd/daemon/services/access_gate.h"
#include "clusterd/model/event.h"
#include "clusterd/ports/loop.h"
#include "clusterd/ports/metrics.h"
#include "clusterd/runtime/log_limiter.h"
#include "clusterd/runtime/query_worker.h"

namespace clusterd::node_daemon {

class ControlService final : public Control, public RequestGateway {
 public:
  // The clients of both sockets and of submit() have lower numbers.
  static constexpr ClientId kFirstWebhookClient{3ULL << 61};

  struct Hooks {
    QueryWorker::MakeCache make_cache;   // called on a worker's thread
    std::function<void(Event)> consume;  // a ClientRequest or ClientGone, on the main loop
    std::function<void(const std::string& line)> warn;                    // on the main loop
    std::function<void(ClientId, const ControlReply&)> reply_to_webhook;  // on the main loop
    std::function<const ClusterState&()> state;                           // on the main loop
    std::function<std::optional<Notice>()> outdated;                      // on the main loop
    // On the main loop, for an authorized request. An HTTP client has no uid.
    std::function<void(ClientId, const Principal&, std::optional<uid_t>, const OpenConsole&)>
        open_console;
  };

  // The references outlive the service, and the loop does not run after its destruction.
  ControlService(Loop& loop, Metrics& metrics, audit::AuditTrail& audit, const AccessGate& gate,
                 const std::string& run_dir, Hooks hooks);
  ~ControlService() override;

  // Creates the sockets and begins to serve them. Fails if a socket cannot be created.
  [[nodiscard]] Status start();
  // May be called from any thread, except for a change, whose replies come from the main loop.
  void reply(ClientId client, const ControlReply& reply) override;
  ClientId submit(Principal principal, ControlRequest request, OnReply on_reply) override;
  void abandon(ClientId client) override;
  // Records a ClientRequest or ClientGone of the webhook, and passes it on. Main loop only.
  void relay_alert(Event event);
  // Returns the number of open connections.
  [[nodiscard]] std::size_t clients() const { return admin_.clients() + public_.clients(); }

 private:
  static constexpr std::size_t kRoles = static_cast<std::size_t>(control::ClientClass::root) + 1;

  // Selects the limits and the queue that a client shares with others.
  struct Lane {
    control::ClientClass client_class;
    std::uint32_t uid;
  };
  struct Submitted {
    Lane lane;
    RequestKind kind;
    OnReply on_reply;
  };
  // How the replies to a command are changed for its client. The audit trail has the originals.
  struct Addressee {
    Bindings bindings;
    std::optional<Notice> rejection{};  // replaces a denial that would reveal another team's VM
    std::optional<Notice> warning{};    // is added to a success
  };

  [[nodiscard]] control::ControlHandlers handlers();
  void route(ClientId client, const Principal& principal, const Lane& lane, ControlRequest request);
  void execute(ClientId client, const Principal& principal, const Lane& lane,
               ControlRequest request);
  void note_addressee(ClientId client, const Principal& principal, const ControlRequest& request,
                      bool is_denied);
  void adapt(const Addressee& addressee, ControlReply& reply) const;
  void deliver(ClientId client, const ControlReply& reply);
  void deny(ClientId client, const Lane& lane, const Notice& reason);
  void on_gone(ClientId client, const Lane& lane, RequestKind kind);
  void log_rejection(const Lane& lane, control::ClientFault fault, const Notice& reason);
  void post(std::function<void()> work);

  Loop& loop_;
  Metrics& metrics_;
  audit::AuditTrail& audit_;
  const AccessGate& gate_;
  const Hooks hooks_;
  std::atomic<std::size_t> posted_ = 0;  // events that the main loop has not consumed yet
  std::array<LogLimiter, kRoles> log_limiters_;
  std::mutex mutex_;                           // guards the next four
  std::map<ClientId, Notice> outdated_marks_;  // for the replies to open queries about the host
  std::map<ClientId, Addressee> addressees_;   // only of the open commands that need one
  std::map<ClientId, Submitted> submitted_;
  std::uint64_t submissions_ = 0;
  control::ControlServer admin_;
  control::ControlServer public_;
  // For each role, one for slow queries and one for quick ones.
  std::array<std::array<std::unique_ptr<QueryWorker>, 2>, kRoles> workers_;
};

}  // namespace clusterd::node_daemon
