#include "clusterd/daemon/services/control_service.h"

#include <fmt/core.h>
#include <sys/resource.h>

#include "clusterd/codec/validate.h"
#include "clusterd/engine/admin/commands/authorize.h"
#include "clusterd/model/api/password.h"
#include "clusterd/model/api/query_cost.h"
#include "clusterd/model/config/query_digests.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"
#include "clusterd/runtime/read_filter.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {
namespace {

// Clients of the admin socket are numbered from 1, those of the public socket from here.
constexpr ClientId kFirstPublicClient{1ULL << 62};
constexpr ClientId kFirstSubmittedClient{5ULL << 60};
constexpr std::uint32_t kNoUid = UINT32_MAX;  // of the clients of submit()
// The most events that may wait for the main loop before requests are rejected. The limit on
// connections does not bound them, because a client can disconnect and send again.
constexpr std::size_t kMaxPosted = 512;
// Nice values. The main loop runs at -5 (clusterd.service).
constexpr int kAdminQueryNice = 0;
constexpr int kUserQueryNice = 5;

std::size_t index_of(control::ClientClass client_class) {
  return static_cast<std::size_t>(client_class);
}

AuditActor actor_of(const Principal& principal, std::uint32_t uid) {
  return {principal.name, std::string(yaml_value(principal.role())),
          uid == kNoUid ? "http" : "socket", principal.source};
}

}  // namespace

ControlService::ControlService(Loop& loop, Metrics& metrics, audit::AuditTrail& audit,
                               const AccessGate& gate, const std::string& run_dir, Hooks hooks)
    : loop_(loop),
      metrics_(metrics),
      audit_(audit),
      gate_(gate),
      hooks_(std::move(hooks)),
      admin_({.path = run_dir + control::kAdminSocket, .admin_only = true}, handlers()),
      public_({.path = run_dir + control::kPublicSocket, .first_client = kFirstPublicClient},
              handlers()) {
  for (std::size_t index = 0; index < workers_.size(); ++index) {
    const bool administers = index >= index_of(control::ClientClass::administrator);
    const int nice = administers ? kAdminQueryNice : kUserQueryNice;
    for (auto& worker : workers_[index]) {
      worker = std::make_unique<QueryWorker>(administers ? Role::administrator : Role::reader,
                                             *this, hooks_.make_cache,
                                             [nice] { ::setpriority(PRIO_PROCESS, 0, nice); });
    }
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
  audit_.finish(client, reply);
  std::unique_lock<std::mutex> lock(mutex_);
  const auto mark = outdated_marks_.extract(client);
  std::optional<Addressee> addressee;
  if (const auto found = addressees_.find(client); found != addressees_.end()) {
    addressee = found->second;
    if (!reply.more) addressees_.erase(found);
  }
  lock.unlock();
  if (!mark && !addressee && reply.notices.empty()) return deliver(client, reply);
  ControlReply shown = reply;
  if (addressee) adapt(*addressee, shown);
  hide_query_digests(shown.notices);  // an operator's command may be rejected because of a disk
  if (mark) shown.notices.push_back(mark.mapped());
  deliver(client, shown);
}

void ControlService::note_addressee(ClientId client, const Principal& principal,
                                    const ControlRequest& request, bool is_denied) {
  const ClusterState& state = hooks_.state();
  Addressee addressee{principal.bindings};
  if (reads_all_vms(principal.bindings)) {
    if (!adds_first_limit(state, request)) return;
    addressee.warning = notice::access_anonymous_reading_ends();
  } else if (is_denied) {
    addressee.rejection = ReadFilter(state, principal.bindings).unknown_subject(request);
  } else if (std::holds_alternative<OpenConsole>(request)) {
    return;  // its replies name no other VM, and come from a thread that cannot read the state
  }
  const std::lock_guard<std::mutex> lock(mutex_);
  addressees_.insert_or_assign(client, std::move(addressee));
}

void ControlService::adapt(const Addressee& addressee, ControlReply& reply) const {
  if (addressee.rejection) {
    reply.notices = {*addressee.rejection};
  } else if (!reads_all_vms(addressee.bindings)) {
    ReadFilter(hooks_.state(), addressee.bindings).conceal(reply);
  } else if (addressee.warning && !reply.more && reply.code == ReplyCode::done) {
    reply.notices.push_back(*addressee.warning);
  }
}

void ControlService::deliver(ClientId client, const ControlReply& reply) {
  if (client >= kFirstWebhookClient) return hooks_.reply_to_webhook(client, reply);
  if (client < kFirstSubmittedClient) {
    return (client < kFirstPublicClient ? admin_ : public_).reply(client, reply);
  }
  std::unique_lock<std::mutex> lock(mutex_);
  const auto found = submitted_.find(client);
  if (found == submitted_.end()) return;
  const OnReply on_reply = found->second.on_reply;
  if (!reply.more) submitted_.erase(found);
  lock.unlock();
  on_reply(reply);
}

ClientId ControlService::submit(Principal principal, ControlRequest request, OnReply on_reply) {
  const Lane lane{control::class_of(principal.role()), kNoUid};
  std::unique_lock<std::mutex> lock(mutex_);
  const ClientId client{kFirstSubmittedClient.value + submissions_++};
  submitted_.emplace(client, Submitted{lane, classify(request).kind, std::move(on_reply)});
  lock.unlock();
  route(client, principal, lane, std::move(request));
  return client;
}

void ControlService::abandon(ClientId client) {
  std::unique_lock<std::mutex> lock(mutex_);
  const auto open = submitted_.extract(client);
  lock.unlock();
  if (open) on_gone(client, open.mapped().lane, open.mapped().kind);
}

control::ControlHandlers ControlService::handlers() {
  using Peer = control::ControlPeer;
  control::ControlHandlers handlers;
  handlers.on_request = [this](ClientId client, const Peer& peer, ControlRequest request) {
    route(client, peer.principal, {peer.client_class, peer.uid}, std::move(request));
  };
  handlers.on_gone = [this](ClientId client, const Peer& peer, RequestKind kind) {
    on_gone(client, {peer.client_class, peer.uid}, kind);
  };
  handlers.on_rejected = [this](const Peer& peer, control::ClientFault fault,
                                const Notice& reason) {
    // This includes a request that is too large for the client's role.
    if (fault == control::ClientFault::malformed) {
      audit_.deny(actor_of(peer.principal, peer.uid), {"unreadable"}, reason);
    }
    log_rejection({peer.client_class, peer.uid}, fault, reason);
  };
  handlers.declared_groups = [this] { return gate_.directory().groups(); };
  return handlers;
}

// The role is checked on the caller's thread, so that no request of a reader reaches the main loop.
// The exception is the change of a password, whose rate ActionApi limits.
void ControlService::route(ClientId client, const Principal& principal, const Lane& lane,
                           ControlRequest request) {
  const auto [needs, kind] = classify(request);
  if (needs == Role::reader) {
    if (principal.bindings.empty() && gate_.needs_login(ReadInterface::local)) {
      const Notice cause = notice::access_needs_login();
      return deny(client, lane, notice::access_denied(principal.name, cause));
    }
    return execute(client, principal, lane, std::move(request));
  }
  const AuditActor actor = actor_of(principal, lane.uid);
  const auto denial = check_role(principal, needs);
  if (denial && !changes_own_password(principal, request)) {
    audit_.reject(actor, request, {ReplyCode::rejected, {*denial}});
    return deny(client, lane, *denial);
  }
  // The main loop validates every request too, but would need too long for the content of the XML.
  if (const auto problem = kind == RequestKind::state_query ? std::nullopt : validate(request)) {
    const ControlReply invalid{ReplyCode::rejected, {notice::control_request_invalid(*problem)}};
    audit_.reject(actor, request, invalid);
    return reply(client, invalid);
  }
  if (const auto* report = std::get_if<ReportAction>(&request)) {
    return audit_.report(actor, *report, std::bind_front(&ControlService::reply, this, client));
  }
  const auto proceed = std::bind_front(&ControlService::execute, this, client, principal, lane);
  if (const auto busy = audit_.begin(client, actor, std::move(request), proceed)) {
    metrics_.count_rejected("local_client", "too_many_requests");
    reply(client, *busy);
  }
}

void ControlService::relay_alert(Event event) {
  if (const auto* gone = std::get_if<ClientGone>(&event)) {
    audit_.abandon(gone->client, [this, event] { hooks_.consume(event); });
    return;
  }
  const auto& alert = std::get<ClientRequest>(event);
  const auto busy = audit_.begin(alert.client, {alert.user, "", "http", "webhook"}, alert.request,
                                 [this, event](const ControlRequest&) { hooks_.consume(event); });
  if (busy) reply(alert.client, *busy);
}

void ControlService::execute(ClientId client, const Principal& principal, const Lane& lane,
                             ControlRequest request) {
  if (classify(request).kind == RequestKind::state_query) {
    QueryWorker& worker = *workers_[index_of(lane.client_class)][is_quick_query(request) ? 1 : 0];
    return worker.submit(client, lane.uid, std::move(request), principal.bindings);
  }
  const bool administers = principal.role() == Role::administrator;
  if (posted_ >= (administers ? kMaxPosted : kMaxPosted / 4)) {
    metrics_.count_rejected("local_client", "too_many_requests");
    return reply(client, {ReplyCode::unavailable, {notice::control_too_many_commands()}});
  }
  post([=, this, request = std::move(request)]() mutable {
    // The request may have waited for its audit record.
    if (principal.credential && !gate_.directory().find(*principal.credential)) {
      return deny(client, lane, notice::access_denied(principal.name, notice::access_revoked()));
    }
    const ClusterState& state = hooks_.state();
    const auto denial = authorize(state, principal, request);
    note_addressee(client, principal, request, denial.has_value());
    if (denial) return deny(client, lane, *denial);
    if (const auto* wanted = std::get_if<OpenConsole>(&request)) {
      const auto uid = lane.uid == kNoUid ? std::nullopt : std::optional(lane.uid);
      return hooks_.open_console(client, principal, uid, *wanted);
    }
    // serve_query() marks the replies to all other queries.
    if (classify(request).kind == RequestKind::host_query) {
      if (auto mark = hooks_.outdated()) {
        const std::lock_guard<std::mutex> lock(mutex_);
        outdated_marks_.insert_or_assign(client, std::move(*mark));
      }
    }
    ClientRequest event{client, std::move(request), principal.name};
    if (!administers) event.authorized_for = state.config.version;
    hooks_.consume(std::move(event));
  });
}

void ControlService::deny(ClientId client, const Lane& lane, const Notice& reason) {
  if (reason == notice::access_denied)
    log_rejection(lane, control::ClientFault::not_permitted, reason);
  reply(client, {ReplyCode::rejected, {reason}});
}

// The request may still be waiting for its audit record, and this must not overtake it. A command
// without an open record has been denied, or has ended.
void ControlService::on_gone(ClientId client, const Lane& lane, RequestKind kind) {
  if (kind != RequestKind::state_query) {
    const auto forget = [=, this] {
      hooks_.consume(ClientGone{client});
      const std::lock_guard<std::mutex> lock(mutex_);
      addressees_.erase(client);
    };
    audit_.abandon(client, [=, this] { post(forget); });
    return;
  }
  const auto cancel = [=, this] {
    for (const auto& worker : workers_[index_of(lane.client_class)]) worker->cancel(client);
  };
  if (!audit_.abandon(client, cancel)) cancel();
}

void ControlService::log_rejection(const Lane& lane, control::ClientFault fault,
                                   const Notice& reason) {
  const bool local = lane.uid != kNoUid;
  metrics_.count_rejected(local ? "local_client" : "web", name_of(fault));
  const std::string who =
      local ? fmt::format("a control client with uid {}", lane.uid) : "an HTTP client";
  const auto line = log_limiters_[index_of(lane.client_class)].admit(
      watchdog::boottime(),
      fmt::format("Rejected {} ({}): {}", who, name_of(fault), render(reason)));
  if (line) loop_.post([this, line] { hooks_.warn(*line); });
}

void ControlService::post(std::function<void()> work) {
  ++posted_;
  loop_.post([this, work = std::move(work)] {
    --posted_;
    work();
  });
}

}  // namespace clusterd::node_daemon
