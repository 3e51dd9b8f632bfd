#include "clusterd/daemon/control_service.h"

#include <fmt/core.h>
#include <sys/resource.h>

#include "clusterd/adapters/control/peer_rights.h"
#include "clusterd/codec/validate.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {
namespace {

// Clients of the admin socket are numbered from 1, those of the public socket from here.
constexpr ClientId kFirstPublicClient{1ULL << 62};
// The most events that may wait for the main loop before requests are rejected. The limit on
// connections does not bound them, because a client can disconnect and send again.
constexpr std::size_t kMaxPosted = 512;
// Nice values. The main loop runs at -5 (clusterd.service).
constexpr int kAdminQueryNice = 0;
constexpr int kUserQueryNice = 5;

std::size_t index_of(Role role) {
  return static_cast<std::size_t>(role);
}

}  // namespace

ControlService::ControlService(Loop& loop, Metrics& metrics, const std::string& run_dir,
                               Hooks hooks)
    : loop_(loop),
      metrics_(metrics),
      hooks_(std::move(hooks)),
      admin_({.path = run_dir + control::kAdminSocket, .admin_only = true}, handlers()),
      public_({.path = run_dir + control::kPublicSocket, .first_client = kFirstPublicClient},
              handlers()) {
  for (const Role role : {Role::root, Role::administrator, Role::user}) {
    const int nice = role == Role::user ? kUserQueryNice : kAdminQueryNice;
    workers_[index_of(role)] = std::make_unique<QueryWorker>(
        *this, hooks_.make_cache, [nice] { ::setpriority(PRIO_PROCESS, 0, nice); });
  }
}

// The servers call the workers and the workers call the servers, so the servers stop first and are
// destroyed last.
ControlService::~ControlService() {
  admin_.stop();
  public_.stop();
  workers_ = {};
}

Status ControlService::start() {
  if (const Status started = admin_.start(); !started) return started;
  return public_.start();
}

void ControlService::reply(ClientId client, const ControlReply& reply) {
  if (client >= kFirstWebhookClient) return hooks_.reply_to_webhook(client, reply);
  (client < kFirstPublicClient ? admin_ : public_).reply(client, reply);
}

control::ControlHandlers ControlService::handlers() {
  control::ControlHandlers handlers;
  handlers.on_request = [this](ClientId client, const control::ControlPeer& peer,
                               ControlRequest request) { route(client, peer, std::move(request)); };
  handlers.on_gone = [this](ClientId client, const control::ControlPeer& peer, RequestKind kind) {
    if (kind == RequestKind::state_query) return workers_[index_of(peer.role)]->cancel(client);
    post(ClientGone{client});
  };
  handlers.on_rejected = [this](const control::ControlPeer& peer, control::ClientFault fault,
                                const Notice& reason) {
    metrics_.count_rejected("local_client", name_of(fault));
    const auto line = log_limiters_[index_of(peer.role)].admit(
        watchdog::boottime(), fmt::format("Rejected a control client with uid {} ({}): {}",
                                          peer.uid, name_of(fault), render(reason)));
    if (line) loop_.post([this, line] { hooks_.warn(*line); });
  };
  return handlers;
}

void ControlService::route(ClientId client, const control::ControlPeer& peer,
                           ControlRequest request) {
  if (classify(request).kind == RequestKind::state_query) {
    return workers_[index_of(peer.role)]->submit(client, peer.uid, std::move(request));
  }
  if (posted_ >= kMaxPosted) {
    metrics_.count_rejected("local_client", "too_many_requests");
    return reply(client, {ReplyCode::unavailable, {notice::control_too_many_commands()}});
  }
  // The main loop validates every request, but would need too long for the content of the XML.
  const bool has_xml = std::holds_alternative<ApplyConfiguration>(request);
  if (const auto problem = has_xml ? validate(request) : std::nullopt) {
    return reply(client, {ReplyCode::rejected, {notice::control_request_invalid(*problem)}});
  }
  post(ClientRequest{client, std::move(request), control::user_of(peer.uid, peer.pid)});
}

void ControlService::post(Event event) {
  ++posted_;
  loop_.post([this, event = std::move(event)]() mutable {
    --posted_;
    hooks_.consume(std::move(event));
  });
}

}  // namespace clusterd::node_daemon
