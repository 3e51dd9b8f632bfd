#include "clusterd/web/action_api.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/model/api/password.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/web.h"
#include "clusterd/web/notice_text.h"

namespace clusterd::web {
namespace {

constexpr std::string_view kLoginPath = "/api/v1/login";
constexpr std::string_view kLogoutPath = "/api/v1/logout";
constexpr std::string_view kWhoamiPath = "/api/v1/whoami";
constexpr std::string_view kRenewPath = "/api/v1/renew";
constexpr std::string_view kPasswordPath = "/api/v1/password";
constexpr std::size_t kMaxActionBody = 4096;
// Half of PostHandler::max_waiting. The other half remains for administrators and logins.
constexpr std::size_t kMaxOperatorCommands = 16;
constexpr std::ptrdiff_t kMaxCommandsPerOperator = 8;

AuditActor http_actor(const Principal& principal) {
  return {principal.name, std::string(yaml_value(principal.role())), "http", principal.source};
}

AuditActor anonymous_actor(const std::string& address) {
  return {"", "", "http", address};
}

AuditAction post_action(const HttpPost& post) {
  return {"POST", sanitize_line(post.path, limits::kDetail)};
}

// Only a user of the proxy can have several bindings. This shows one of those that permit the most.
nlohmann::json identity_json(const Principal& principal) {
  const auto widest = std::ranges::max_element(principal.bindings, {}, [](const RoleBinding& one) {
    return std::pair(one.role, one.vm_selector.empty());
  });
  return {
      {"name", principal.name},
      {"role", std::string(yaml_value(principal.role()))},
      {"vm_selector", widest == principal.bindings.end() ? LabelSelector{} : widest->vm_selector},
      {"by_proxy", !principal.credential.has_value()}};
}

nlohmann::json notices_json(const std::vector<Notice>& notices) {
  nlohmann::json list = nlohmann::json::array();
  for (const Notice& one : notices) {
    list.push_back({{"code", one.code()}, {"message", web_text(one)}});
  }
  return list;
}

int status_of(const ControlReply& reply) {
  switch (reply.code) {
    case ReplyCode::done:
      return 202;
    case ReplyCode::usage:
      return 400;
    case ReplyCode::rejected:
      return rejection_of(reply) == notice::access_denied ? 403 : 409;
    case ReplyCode::unavailable:
      return 503;
    case ReplyCode::unknown:
      break;
  }
  return 504;
}

// Returns the target's task if it is open, or if it was opened after the log entry `after`.
std::optional<TaskId> task_of(const TaskTable& tasks, const ActionTarget& target, OpId after) {
  const auto matches = [&](const Task& task) {
    return task.kind == target.action->task && task.subject == target.subject;
  };
  for (const auto& [id, task] : tasks.open) {
    if (matches(task)) return id;
  }
  for (const Task& task : tasks.ended) {
    if (matches(task) && task.id.entry > after) return task.id;
  }
  return std::nullopt;
}

std::size_t count_vms_on(const ClusterState& state, const std::string& node) {
  std::size_t count = 0;
  for (const auto& [id, vm] : state.vms) {
    for (const auto& [host, observed] : vm.holders) {
      const auto holder = state.nodes.find(host.node);
      if (holder != state.nodes.end() && holder->second.name == node) ++count;
    }
  }
  return count;
}

}  // namespace

PostHandler ActionApi::handler() {
  PostHandler made;
  made.serves = [this](const std::string& path) {
    const bool with_actions = ports_.vm_data != nullptr;
    if (path == kLoginPath || path == kLogoutPath || path == kWhoamiPath || path == kRenewPath) {
      return with_actions || ports_.needs_login();
    }
    return with_actions && (path == kPasswordPath || find_action(path));
  };
  made.accepts_token = [this](const std::string& token) {
    // Otherwise this node has no use for tokens, and one must not replace its passwords.
    const bool takes_tokens = ports_.vm_data != nullptr || ports_.needs_login();
    return takes_tokens && ports_.authenticator.verify_token(token).has_value();
  };
  made.handle = std::bind_front(&ActionApi::receive, this);
  made.max_body = kMaxActionBody;
  made.for_users = true;
  return made;
}

std::optional<Principal> ActionApi::identify(const std::string& token, const std::string& session) {
  return authenticate(HttpPost{.token = token, .session = session});
}

void ActionApi::receive(const HttpPost& post, const PostHandler::Respond& respond) {
  if (post.path == kLoginPath) return respond(log_in(post));
  const auto principal = authenticate(post);
  if (!principal) {
    // After a 401, a browser would discard the password of basic authentication.
    const bool ended = post.token.empty() && (!post.session.empty() || post.proxy_user);
    const Notice cause = ended ? notice::api_session_ended() : notice::api_token_invalid();
    AuditActor actor = anonymous_actor(post.address);
    if (post.proxy_user) actor.user = post.proxy_user->name;
    ports_.audit.deny(actor, post_action(post), cause);
    return respond(api_error(ended ? 403 : 401, cause));
  }
  // An open page sends this regularly, so it must not renew the session.
  if (post.path == kWhoamiPath) return respond(json_response(200, identity_json(*principal)));
  if (post.path == kLogoutPath) {
    sessions_.close(post.session, ports_.now());
    if (post.token.empty()) ports_.audit.record(http_actor(*principal), {"logout"}, {});
    return respond(json_response(200, nlohmann::json::object()));
  }
  if (post.path == kPasswordPath) return change_password(*principal, post, respond);
  if (post.path == kRenewPath) {
    sessions_.renew(post.session, ports_.now());
    return respond(json_response(200, nlohmann::json::object()));
  }
  const ActionTarget target = find_action(post.path).value();
  // A console reconnects without its user.
  if (target.action->preview != Preview::screen) sessions_.renew(post.session, ports_.now());
  const auto request = action_request(target, post.body);
  if (const auto* problem = std::get_if<Notice>(&request)) {
    ports_.audit.deny(http_actor(*principal), post_action(post), *problem);
    return respond(api_error(400, *problem));
  }
  pass_to_loop(*principal, std::get<ControlRequest>(request), target, post, respond);
}

void ActionApi::pass_to_loop(const Principal& principal, ControlRequest request,
                             const ActionTarget& target, const HttpPost& post,
                             const PostHandler::Respond& respond) {
  ports_.loop.post([=, this, request = std::move(request), action = post_action(post)] {
    if (!has_room_for(principal)) {
      const Notice cause = notice::control_too_many_commands();
      ports_.audit.deny(http_actor(principal), action, cause);
      return respond(api_error(503, cause));
    }
    const Position& position = ports_.state().position;
    const Command command{target, respond, {position.epoch, position.index}, principal.name};
    const auto* restore = std::get_if<RestoreRequest>(&request);
    // The gateway denies a lower role, which therefore cannot keep a repository busy.
    if (restore != nullptr && principal.role() >= classify(request).needs) {
      return plan_restore(principal, *restore, command);
    }
    submit(principal, request, command);
  });
}

HttpResponse ActionApi::log_in(const HttpPost& post) {
  // The name is not recorded, because users sometimes type their password in its place.
  const auto deny = [&](int status, const Notice& cause) {
    ports_.audit.deny(anonymous_actor(post.address), AuditAction{"login"}, cause);
    return api_error(status, cause);
  };
  // Another site cannot send this content type, so it cannot guess passwords through a browser.
  const auto members =
      post.type.starts_with("application/json") ? parse_body(post.body) : std::nullopt;
  if (!members) return deny(400, notice::api_invalid_body());
  if (post.proxy_user) return sign_on(*post.proxy_user, post);
  const Arguments given(*members);
  std::optional<Principal> principal;
  const bool checked = post.try_password([&] {
    principal = ports_.authenticator.verify_password(given.text("user"), given.text("password"));
    return principal.has_value();
  });
  if (!checked) return deny(429, notice::api_login_throttled());
  if (!principal) return deny(403, notice::api_login_failed());
  return open_session(*principal, post);
}

HttpResponse ActionApi::sign_on(const ProxyUser& user, const HttpPost& post) {
  const Instant now = ports_.now();
  std::erase_if(sign_ons_, [&](const auto& one) { return now - one.second >= kSignOnWindow; });
  if (sign_ons_.count(user.name) >= kMaxSignOns) {
    const Notice cause = notice::api_too_many_logins();
    ports_.audit.deny({user.name, "", "http", post.address}, AuditAction{"login"}, cause);
    return api_error(429, cause);
  }
  sign_ons_.emplace(user.name, now);
  return open_session({user.name, user.bindings}, post);
}

HttpResponse ActionApi::open_session(Principal principal, const HttpPost& post) {
  principal.source = post.address;
  const std::string secret = ports_.new_secret();
  sessions_.open(secret, principal, ports_.now());
  ports_.audit.record(http_actor(principal), {"login"}, {});
  nlohmann::json body = identity_json(principal);
  body["session"] = secret;
  return json_response(200, body);
}

void ActionApi::change_password(const Principal& principal, const HttpPost& post,
                                const PostHandler::Respond& respond) {
  const auto deny = [&](int status, const Notice& cause) {
    // The trail records every failed login, whereas it only counts a flood of other denials.
    ports_.audit.deny(http_actor(principal), AuditAction{"password change"},
                      cause == notice::api_password_wrong ? notice::api_login_failed() : cause);
    respond(api_error(status, cause));
  };
  if (post.proxy_user || !post.token.empty()) return deny(403, notice::api_no_password());
  const auto members = parse_body(post.body);
  if (!members) return deny(400, notice::api_invalid_body());
  if (const auto unknown = check_parameters(*members, {"password", "new_password"})) {
    return deny(400, *unknown);
  }
  const Arguments given(*members);
  if (const auto problem = check_new_password(given.text("new_password"))) {
    return deny(400, *problem);
  }
  const Instant now = ports_.now();
  std::erase_if(password_changes_,
                [&](const auto& change) { return now - change.second >= kPasswordInterval; });
  const std::string user = principal.name.substr(principal.name.find(' ') + 1);
  if (password_changes_.contains(user)) return deny(429, notice::api_password_too_soon());
  bool correct = false;
  const bool checked = post.try_password([&] {
    const auto owner = ports_.authenticator.verify_password(user, given.text("password"));
    correct = owner && owner->credential == principal.credential;
    return correct;
  });
  if (!checked) return deny(429, notice::api_login_throttled());
  if (!correct) return deny(403, notice::api_password_wrong());
  password_changes_[user] = now;
  const auto hash = ports_.authenticator.make_hash(given.text("new_password"));
  if (!hash) return deny(500, notice::credential_hash_failed(hash.error().message));
  pass_to_loop(principal, password_change(user, principal.credential.value(), hash.value()), {},
               post, respond);
}

// A user of the proxy needs both its headers and a session. Another site can cause the former
// through the proxy's cookie, and a copy of the latter must not work without the proxy.
std::optional<Principal> ActionApi::authenticate(const HttpPost& post) {
  if (post.proxy_user) {
    auto owner = sessions_.find(post.session, ports_.now());
    if (!owner || owner->name != post.proxy_user->name) return std::nullopt;
    owner->bindings = post.proxy_user->bindings;
    sessions_.rebind(post.session, owner->bindings, ports_.now());
    owner->source = post.address;
    owner->current_bindings = [this, session = post.session] {
      return sessions_.find(session, ports_.now()).value_or(Principal{}).bindings;
    };
    return owner;
  }
  std::optional<Principal> principal;
  if (!post.token.empty()) {
    principal = ports_.authenticator.verify_token(post.token);
  } else if (const auto owner = sessions_.find(post.session, ports_.now());
             owner && owner->credential) {
    principal = ports_.authenticator.find(*owner->credential);
  }
  if (!principal) return std::nullopt;
  principal->source = post.address;
  principal->current_bindings = [this,
                                 again = HttpPost{.token = post.token, .session = post.session}] {
    return authenticate(again).value_or(Principal{}).bindings;
  };
  return principal;
}

bool ActionApi::has_room_for(const Principal& principal) const {
  const auto own = std::ranges::count_if(
      commands_, [&](const auto& command) { return command.second.user == principal.name; });
  return principal.role() == Role::administrator ||
         (commands_.size() < kMaxOperatorCommands && own < kMaxCommandsPerOperator);
}

void ActionApi::plan_restore(const Principal& principal, const RestoreRequest& wanted,
                             Command command) {
  const AuditAction action{
      "backup restore",
      wanted.vm,
      {{"repository", wanted.order->repository}, {"point", wanted.order->point}}};
  const auto proceed = [=, this](VmData::PlannedRestore planned) mutable {
    if (planned.reply.code != ReplyCode::done) {
      ports_.audit.record(http_actor(principal), action, planned.reply);
      return command.respond(api_error(status_of(planned.reply), rejection_of(planned.reply)));
    }
    const Position& position = ports_.state().position;
    command.after = {position.epoch, position.index};
    command.warnings = std::move(planned.reply.notices);
    submit(principal, std::move(planned.request), command);
  };
  ports_.vm_data->plan_restore(ports_.state(), wanted, proceed);
}

void ActionApi::submit(Principal principal, ControlRequest request, Command command) {
  const std::uint64_t id = next_command_++;
  commands_.emplace(id, std::move(command));
  restart_timer(id);
  // The gateway may reply after this object's destruction, so the callback uses only the loop.
  const int rechecks = std::holds_alternative<RestoreRequest>(request) ? kRechecksAfterRestore : 0;
  const auto forward = [=, this, &loop = ports_.loop](const ControlReply& reply) {
    loop.post([=, this] {
      on_reply(id, reply);
      if (!reply.more && reply.code == ReplyCode::done) repeat_checks(principal, rechecks);
    });
  };
  commands_.at(id).client =
      ports_.gateway.submit(std::move(principal), std::move(request), forward);
}

// The client has its response already. The audit trail records a failure, after which the nodes
// still repeat their checks within kResourceCheckInterval.
void ActionApi::repeat_checks(const Principal& principal, int rounds) {
  if (rounds == 0) return;
  const auto next = [=, this](const HttpResponse& response) {
    if (response.status == 200) repeat_checks(principal, rounds - 1);
  };
  submit(principal, ClusterCommand{ClusterCommandKind::recheck}, {{}, next, {}, principal.name});
}

void ActionApi::restart_timer(std::uint64_t id) {
  Loop::TimerId& timer = commands_.at(id).timer;
  ports_.loop.cancel_timer(timer);
  timer = ports_.loop.add_timer(kTimeout, [this, id] {
    const Command late = std::move(commands_.extract(id).mapped());
    ports_.gateway.abandon(late.client);
    late.respond(api_error(504, notice::api_result_unknown()));
  });
}

void ActionApi::on_reply(std::uint64_t id, const ControlReply& reply) {
  if (!commands_.contains(id)) return;
  // The final reply to a restore comes only at its end, and still reaches the audit trail.
  const Command& open = commands_.at(id);
  const bool restores = reply.more && open.target.action != nullptr &&
                        open.target.action->task == TaskKind::restore &&
                        task_of(ports_.state().tasks, open.target, open.after) > TaskId{open.after};
  if (reply.more && !restores) return restart_timer(id);  // a failover waits for the other site
  const Command command = std::move(commands_.extract(id).mapped());
  ports_.loop.cancel_timer(command.timer);
  const auto finish = [this, command](const ControlReply& last) {
    if (last.code == ReplyCode::done) return command.respond(accepted(command, last));
    command.respond(api_error(status_of(last), rejection_of(last)));
  };
  if (reply.code == ReplyCode::done && command.target.action == nullptr) {
    return command.respond(json_response(200, {{"notices", notices_json(reply.notices)}}));
  }
  if (reply.code == ReplyCode::done && command.target.action->preview == Preview::yaml) {
    return ports_.vm_data->write_yaml(reply.payload, command.target.subject, finish);
  }
  finish(restores ? ControlReply{} : reply);
}

HttpResponse ActionApi::accepted(const Command& command, const ControlReply& reply) const {
  const Action& action = *command.target.action;
  const ClusterState& state = ports_.state();
  std::optional<TaskId> task;
  if (!action.immediate) task = TaskId::parse(reply.payload);
  if (!task && action.task) task = task_of(state.tasks, command.target, command.after);
  std::vector<Notice> notices = reply.notices;
  notices.insert(notices.end(), command.warnings.begin(), command.warnings.end());
  nlohmann::json body{{"task", nullptr}, {"result", nullptr}};
  if (task) body["task"] = task->str();
  if (action.immediate) body["result"] = yaml_value(TaskOutcome::succeeded);
  // Below feature level 4, a node that is already drained gets no second task.
  if (!task && action.task == TaskKind::drain) {
    const std::size_t left = count_vms_on(state, command.target.subject);
    body["result"] = yaml_value(left == 0 ? TaskOutcome::succeeded : TaskOutcome::incomplete);
    notices.push_back(notice::api_already_drained(command.target.subject, left));
  }
  body["notices"] = notices_json(notices);
  if (action.preview == Preview::screen) body["ticket"] = reply.payload;
  if (action.preview == Preview::yaml) body["yaml"] = reply.payload;
  return json_response(status_of(reply), body);
}

}  // namespace clusterd::web
